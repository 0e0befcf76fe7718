"""Download the upstream suites as a Go module, build their test binaries, and cache them outside the repository."""

from __future__ import annotations

import json
import os
import shutil
import stat
import subprocess
from dataclasses import dataclass
from pathlib import Path

MODULE = "go.etcd.io/etcd/tests/v3"
RELEASE = "v3.7.1"
CHECKSUM = "h1:nXtm+xMeqAv6TcrWrX/30FXYFdeZ5vcv/btrfFJnd7g="
"""The checksum of the module's files, in the format of go.sum."""
SUITES = ("common", "e2e")
SIBLINGS = ("api", "cache", "client/pkg", "client", "etcdctl", "etcdutl", "pkg", "server")
"""The modules that upstream's go.mod replaces with sibling directories. They are downloaded at RELEASE instead."""

PROXY = Path("framework/e2e/etcd_process.go")
PROXY_READY = "\t\tcase err := <-ep.proxy.Error():\n\t\t\treturn err\n\t\t}\n"
DRAIN = "\t\tgo func(errors <-chan error) {\n\t\t\tfor range errors {\n\t\t\t}\n\t\t}(ep.proxy.Error())\n"


@dataclass(frozen=True, slots=True)
class Suite:
    """One suite: its test binary, and the files that the tests open by relative path."""

    name: str
    program: Path
    fixtures: Path
    sample: Path

    def tests(self) -> list[str]:
        """Return the names of the top-level tests, in the order of the suite."""
        command = [str(self.program), "-test.list", "."]
        listed = subprocess.run(command, cwd=self.fixtures, capture_output=True, text=True, check=True)
        return [line for line in listed.stdout.splitlines() if line.startswith("Test")]


def cache() -> Path:
    """Return the directory in which the suites and their binaries are cached."""
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(base) / "pyetcd" / f"upstream-{RELEASE}"


def suites() -> list[Suite]:
    """Return the suites that selected.txt covers, and build them if necessary."""
    return [build_suite(name) for name in SUITES]


def fetch(tree: Path) -> None:
    """Copy the module's files to ``tree``, and make its go.mod use released modules instead of sibling directories."""
    response = json.loads(go("mod", "download", "-json", f"{MODULE}@{RELEASE}", cwd=Path("/")))
    if response["Sum"] != CHECKSUM:
        raise LookupError(f"checksum mismatch for {MODULE} {RELEASE}: expected {CHECKSUM}, got {response['Sum']}")
    fresh = tree.with_name("tests.fresh")
    shutil.rmtree(fresh, ignore_errors=True)
    shutil.copytree(response["Dir"], fresh)
    for path in [fresh, *fresh.rglob("*")]:
        path.chmod(path.stat().st_mode | stat.S_IWUSR)  # the module cache is read-only
    for sibling in SIBLINGS:
        go("mod", "edit", f"-dropreplace=go.etcd.io/etcd/{sibling}/v3", cwd=fresh)
    patch_proxy(fresh / PROXY)
    fresh.rename(tree)


def patch_proxy(source: Path) -> None:
    """Patch the suite's peer proxy so that it discards connection errors.

    The proxy blocks permanently after 16 failed connections, because nothing reads their errors. A pyetcd member needs
    one or two seconds to restart. During that time, the other members reconnect ten times per second, as etcd members
    do.
    """
    text = source.read_text()
    if PROXY_READY not in text:
        raise LookupError(f"cannot patch {source}: the code that starts proxies has changed. Update PROXY_READY")
    source.write_text(text.replace(PROXY_READY, PROXY_READY + DRAIN))


def build_suite(name: str) -> Suite:
    """Return the suite in the directory ``name``, and build it if necessary."""
    tree = cache() / "tests"
    if not tree.exists():
        fetch(tree)
    suite = Suite(name, cache() / f"{name}.test", tree / "fixtures", sample(tree))
    if not suite.program.exists():
        print(f"building {MODULE}/{name} {RELEASE}", flush=True)
        go("test", "-c", "-vet=off", "-p", "1", "-tags=e2e", "-o", str(suite.program), f"./{name}", cwd=tree)
    return suite


def sample(tree: Path) -> Path:
    """Return the path of the sample configuration file, which is downloaded from another upstream module."""
    path = tree / "etcd.conf.yml.sample"
    if not path.exists():
        response = go("mod", "download", "-json", f"go.etcd.io/etcd/v3@{RELEASE}", cwd=Path("/"))
        shutil.copyfile(Path(json.loads(response)["Dir"]) / path.name, path)
    return path


def go(*arguments: str, cwd: Path) -> str:
    environment = {**os.environ, "GOFLAGS": "-mod=mod", "GOWORK": "off"}
    done = subprocess.run(["go", *arguments], cwd=cwd, env=environment, stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout
