"""Install each client in its own cached environment outside the source tree, using pinned versions."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pyetcd.launch.python_subprocess import python_module

from .result_types import NotRun

Settings = Mapping[str, Any]
BUILD_SECONDS = 3600
PROTOC = "grpcio-tools==1.86.1"


def cache_dir() -> Path:
    """Return the directory under which the clients are installed, each in its own environment.

    The directory is $PYETCD_COMPAT_CACHE if that variable is set, or else a directory in the user's cache.
    """
    if named := os.environ.get("PYETCD_COMPAT_CACHE"):
        return Path(named)
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return Path(base) / "pyetcd" / "compat"


def prepare(name: str, folder: Path, settings: Settings) -> Path:
    """Install the packages that the ``[environment]`` section of client.toml describes.

    Return the directory of the installed environment.

    Raises NotRun if the kind of environment is unknown, or if an installation tool is missing, fails or times out. Also
    raises NotRun if the available Debian package has the wrong version.
    """
    kind = str(settings.get("kind", "none"))
    if kind not in KINDS:
        raise NotRun(f"{name}: unknown environment kind {kind} in client.toml; choose from {', '.join(KINDS)}")
    files, build = KINDS[kind]
    environment = cache_dir() / f"{name}-{_cache_key(folder, files, settings)}"
    stamp = environment / ".complete"
    with _locked(cache_dir() / f".{name}.lock"):
        if not stamp.exists():
            shutil.rmtree(environment, ignore_errors=True)
            environment.mkdir(parents=True)
            build(folder, environment, settings)
            stamp.touch()
    return environment


def _cache_key(folder: Path, patterns: Sequence[str], settings: Settings) -> str:
    """Return a digest of the settings and files that define a client's environment, for use as its cache key."""
    digest = hashlib.sha256(repr(sorted(settings.items())).encode())
    for pattern in patterns:
        for path in sorted(folder.glob(pattern)):
            digest.update(path.relative_to(folder).as_posix().encode() + b"\0" + path.read_bytes())
    return digest.hexdigest()[:12]


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Hold a file lock on ``path``, so that only one process at a time builds a client's test environment."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _run(arguments: Sequence[str], folder: Path, **extra_env: str) -> None:
    """Run an installation command in ``folder``. Raises NotRun if the command is missing, fails or times out."""
    tool = Path(arguments[0]).name
    try:
        done = subprocess.run(
            arguments,
            cwd=folder,
            env={**os.environ, **extra_env},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=BUILD_SECONDS,
        )
    except FileNotFoundError:
        raise NotRun(f"{tool} is not installed") from None
    except subprocess.TimeoutExpired:
        raise NotRun(f"{tool} did not finish within {BUILD_SECONDS} s") from None
    if done.returncode:
        output = (done.stderr + done.stdout).splitlines()
        error_lines = [line for line in output if "error" in line.lower()][:3] or output[-3:]
        raise NotRun(f"{tool} failed: {' | '.join(error_lines)[:500]}")


def _copy_sources(folder: Path, environment: Path) -> Path:
    """Copy the source files of a client's test program into ``environment``, and return the directory of the copy.

    The program is built from the copy, because a build must not write to pyetcd's installation directory.
    """
    source = environment / "source"
    shutil.copytree(folder, source, ignore=shutil.ignore_patterns("target", "node_modules", "__pycache__"))
    return source


def _none(folder: Path, environment: Path, settings: Settings) -> None:
    return


def _python(folder: Path, environment: Path, settings: Settings) -> None:
    _run([*python_module("venv"), str(environment)], folder)
    _install_requirements(folder, environment)


def _conda(folder: Path, environment: Path, settings: Settings) -> None:
    """Create a conda-forge environment. If ``folder`` has a requirements.txt, also install those Python packages."""
    environment.rmdir()  # micromamba creates the directory
    options = ["--yes", "--quiet", "--prefix", str(environment), "--override-channels", "--channel", "conda-forge"]
    _run(["micromamba", "create", *options, *settings["packages"]], folder)
    if (folder / "requirements.txt").exists():
        _install_requirements(folder, environment)


def _install_requirements(folder: Path, environment: Path) -> None:
    pip = [
        *python_module("pip", str(environment / "bin" / "python")),
        "install",
        "--quiet",
        "--disable-pip-version-check",
    ]
    _run([*pip, "--requirement", str(folder / "requirements.txt")], folder)


def _go(folder: Path, environment: Path, settings: Settings) -> None:
    source = _copy_sources(folder, environment)
    for package in settings.get("packages", ["."]):
        name = settings.get("names", {}).get(package, "program" if package == "." else package.rsplit("/", 1)[-1])
        output = environment / "bin" / name
        _run(["go", "build", "-mod=readonly", "-trimpath", "-o", str(output), package], source, CGO_ENABLED="0")


def _node(folder: Path, environment: Path, settings: Settings) -> None:
    for name in ("package.json", "package-lock.json"):
        shutil.copy(folder / name, environment)
    _run(["npm", "ci", "--no-audit", "--no-fund"], environment)


def _rust(folder: Path, environment: Path, settings: Settings) -> None:
    build_env = {"CARGO_TARGET_DIR": str(environment / "target"), **_protoc(environment)}
    _run(["cargo", "build", "--locked", "--release", "--quiet"], _copy_sources(folder, environment), **build_env)
    (environment / "bin").symlink_to(environment / "target" / "release")


def _protoc(environment: Path) -> dict[str, str]:
    """Install protoc from PyPI if it is missing. Rust clients need protoc to compile etcd's .proto files.

    Return the extra environment variables for the build: ``{"PROTOC": path}``, or ``{}`` if protoc was already
    available.
    """
    if "PROTOC" in os.environ or shutil.which("protoc"):
        return {}
    tools = environment / "protoc"
    _run([*python_module("venv"), str(tools)], environment)
    _run([str(tools / "bin" / "pip"), "install", "--quiet", "--disable-pip-version-check", PROTOC], environment)
    return {"PROTOC": str(tools / "bin" / "python-grpc-tools-protoc")}


def _maven(folder: Path, environment: Path, settings: Settings) -> None:
    """Build with Maven, and move the program's JAR and its dependencies to ``classpath/``."""
    source = _copy_sources(folder, environment)
    _run(["mvn", "--batch-mode", "--quiet", "package", "dependency:copy-dependencies"], source)
    (environment / "classpath").mkdir()
    for jar in [*(source / "target").glob("*.jar"), *(source / "target" / "dependency").glob("*.jar")]:
        shutil.move(jar, environment / "classpath" / jar.name)


def _debian(folder: Path, environment: Path, settings: Settings) -> None:
    """Download a Debian package and unpack it into ``environment``. Unlike installing, unpacking does not need root."""
    _run(["apt-get", "download", str(settings["package"])], environment)
    package = next(environment.glob("*.deb"))
    version = package.name.split("_")[1]
    if not version.startswith(str(settings["version"])):
        raise NotRun(
            f"the system package manager offers {settings['package']} {version}, but the test requires a version that "
            f"starts with {settings['version']!r}. Run this test on a system that has such a version"
        )
    _run(["dpkg", "--extract", str(package), str(environment)], environment)


Build = Callable[[Path, Path, Settings], None]
KINDS: dict[str, tuple[tuple[str, ...], Build]] = {
    "none": ((), _none),
    "python": (("requirements.txt",), _python),
    "conda": (("requirements.txt",), _conda),
    "go": (("go.mod", "go.sum", "**/*.go"), _go),
    "node": (("package.json", "package-lock.json"), _node),
    "rust": (("Cargo.toml", "Cargo.lock", "src/**/*.rs"), _rust),
    "maven": (("pom.xml", "src/**/*.java"), _maven),
    "debian": ((), _debian),
}
"""For each kind of environment, the files that determine the build and the function that builds it."""
