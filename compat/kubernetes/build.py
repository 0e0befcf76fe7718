"""Build the Kubernetes binaries and tests at the versions in ``go/go.mod``, and cache them outside the source tree."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..environment import cache_dir
from ..result_types import NotRun

MODULE = Path(__file__).with_name("go")
TEST_PACKAGES = {
    "store": "pkg/storage/etcd3",
    "cacher": "pkg/storage/cacher",
    "factory": "pkg/storage/storagebackend/factory",
}
"""Maps each feature name to the package of k8s.io/apiserver whose tests it runs."""

DROP_IN = "pkg/storage/etcd3/testserver/test_server.go"


def version() -> str:
    """Return the pinned Kubernetes release, such as ``v1.38.0``."""
    found = re.search(r"k8s\.io/kubernetes (v\S+)", (MODULE / "go.mod").read_text())
    assert found is not None
    return found[1]


def programs() -> Path:
    """Return the directory with the Kubernetes programs that are tools of ``go/go.mod``, building them if necessary.

    The first build takes half an hour on one core. Raises NotRun if Go is missing or the build fails. Cached binaries
    do not need Go.
    """
    directory = cache_dir() / f"kubernetes-{version()}-{_digest('go.mod', 'go.sum')}"
    with _build_once(directory) as todo:
        if todo:
            packages = re.findall(r"k8s\.io/kubernetes/cmd/\S+", (MODULE / "go.mod").read_text())
            flags = _link_flags(version())
            _go(MODULE, "build", "-mod=readonly", "-ldflags", flags, "-o", f"{directory}/", *packages)
    return directory


def build_storage_tests() -> tuple[Path, Path]:
    """Build the Kubernetes storage tests unless they are cached, and return ``(binary_directory, source_directory)``.

    Raises NotRun if the build fails, for example because Go is missing.
    """
    directory = (
        cache_dir() / f"kubernetes-storage-{version()}-{_digest('go.mod', 'go.sum', 'testserver/test_server.go')}"
    )
    source = directory / "apiserver"
    with _build_once(directory) as todo:
        if todo:
            # Build from a copy of the module, because Go cannot overlay or edit files in its module cache. Only the
            # file that starts an etcd server is replaced. The module's own go.mod and go.sum pin the dependency
            # versions for which its tests were written.
            _go(MODULE, "mod", "download", "k8s.io/apiserver")
            _copy(_module_folder("k8s.io/apiserver"), source)
            shutil.copyfile(MODULE / "testserver" / "test_server.go", source / DROP_IN)
            for name, package in TEST_PACKAGES.items():
                _go(source, "test", "-mod=readonly", "-c", "-o", str(directory / f"{name}.test"), f"./{package}")
    return directory, source


def _link_flags(release: str) -> str:
    """Return the linker flags that set the Kubernetes version. Without these flags, the binaries report 0.0.0."""
    major, minor = release.lstrip("v").split(".")[:2]
    stamps = {"gitVersion": release, "gitMajor": major, "gitMinor": minor, "gitTreeState": "clean"}
    return " ".join(
        ["-s -w", *(f"-X k8s.io/component-base/version.{name}={result}" for name, result in stamps.items())]
    )


def _digest(*names: str) -> str:
    digest = hashlib.sha256()
    for name in names:
        digest.update((MODULE / name).read_bytes())
    return digest.hexdigest()[:12]


@contextmanager
def _build_once(folder: Path) -> Iterator[bool]:
    """Lock the build directory ``folder``, and yield whether the caller still has to run the build.

    If the ``with`` block succeeds, later calls yield False.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        todo = not (folder / ".complete").exists()
        if todo:
            shutil.rmtree(folder / "apiserver", ignore_errors=True)
        yield todo
        (folder / ".complete").touch()


def _module_folder(module: str) -> Path:
    result = subprocess.run(["go", "list", "-m", "-f", "{{.Dir}}", module], cwd=MODULE, capture_output=True, text=True)
    if result.returncode:
        raise NotRun(f"go list failed: {result.stderr.strip()[-300:]}")
    return Path(result.stdout.strip())


def _copy(module: Path, target: Path) -> None:
    """Copy a Go module out of Go's read-only module cache, and make the directories of the copy writable."""
    shutil.copytree(module, target, copy_function=shutil.copyfile)
    for directory, _, _ in os.walk(target):
        os.chmod(directory, 0o755)


def _go(folder: Path, verb: str, *arguments: str) -> None:
    """Run a Go command at low priority and with at most two parallel compilations, to keep the machine responsive."""
    flags = {"GOFLAGS": "-p=2 -trimpath -buildvcs=false", "CGO_ENABLED": "0"}
    if not shutil.which("go"):
        raise NotRun("go is not installed. Install Go, because Kubernetes is built from source")
    done = subprocess.run(
        ["nice", "-n", "15", "go", verb, *arguments],
        cwd=folder,
        env={**os.environ, **flags} if verb != "mod" else None,
        capture_output=True,
        text=True,
    )
    if done.returncode:
        raise NotRun(f"go {verb} failed: {' | '.join(done.stderr.strip().splitlines()[-3:])[:500]}")
