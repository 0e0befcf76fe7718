"""Build the Raft extension into this installation or clone, for ``pyetcd tools install`` and the Makefile.

With ``--no-download``, this module needs only the standard library, so ``make`` can run it while pip is still working.
A build of a wheel uses setuptools-rust instead (setup.py).

usage: python -m pyetcd.cli.raft_extension [--no-download]
"""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from pyetcd.base.installation import ROOT, is_clone
from pyetcd.launch import watchdog
from pyetcd.launch.conda_download import StepError
from pyetcd.launch.rust_toolchain import OLDEST_RUST, download_rust, has_usable_rust
from pyetcd.launch.temporary_process import start_process

PACKAGE = ROOT / "pyetcd" / "consensus" / "raft"
EXTENSION = PACKAGE / "raftcore.abi3.so"
SOURCE = ROOT / "raftcore" if is_clone() else PACKAGE / "raftcore-source"
CLONE_SOURCES = ("Cargo.*", "src/*.rs", "*/Cargo.toml", "*/src/*.rs")
SCRATCH_PARENT = ROOT / "build" if is_clone() else PACKAGE
"""Unlike /tmp, this directory is on the extension's file system, where programs can run."""
SCRATCH_PREFIX = ".raft-build-"
LOAD = """
import importlib.util, sys
try:
    importlib.util.module_from_spec(importlib.util.spec_from_file_location("raftcore", sys.argv[1]))
except ImportError as error:
    sys.exit(str(error))
"""
ADVICE = (
    "Check the disk space and the connection to crates.io, and run the command again. If the download of Rust or its "
    f"compiler failed, install Rust {OLDEST_RUST} or later from https://rustup.rs, and a C compiler such as gcc"
)


def install_raft_extension(channel: str = "conda-forge", can_download: bool = True) -> int:
    """Build the extension unless it is up to date, and return the exit status. A failure changes nothing."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, signal.default_int_handler)
    try:
        with _locked():
            # In a clone with Rust, cargo decides what is outdated.
            is_built = (is_clone() or not _is_current()) and _build(channel, can_download)
    except KeyboardInterrupt:
        _report("The build of the Raft extension was interrupted. Run the command again")
        return 130
    except (StepError, OSError) as error:
        is_denied = isinstance(error, OSError) and not os.access(PACKAGE, os.W_OK)
        advice = f"Run the command as the owner of {PACKAGE}, for example with sudo" if is_denied else ADVICE
        _report(f"cannot build the Raft extension: {error}. {advice}")
        return 1
    print("Installed the Raft extension" if is_built else "The Raft extension is already installed", flush=True)
    return 0


def _build(channel: str, can_download: bool) -> bool:
    """Return False if a build would need a download, although the installed extension is up to date."""
    with _scratch_directory() as scratch:
        (work := scratch / "work").mkdir()
        variables: dict[str, str] = {}
        if can_download and not has_usable_rust(work):
            if _is_current():
                return False
            _report(
                f"Multi-node clusters need the Raft extension, but Rust {OLDEST_RUST} or later with a linker was not "
                f"found.\nRust will be downloaded from {channel} (about 400 MB), and removed after the build. Until "
                f"then, it needs about 2 GB in {SCRATCH_PARENT}."
            )
            variables = download_rust(work, channel, partial(_run, scratch, {}))
        _report("Building the Raft extension. The first build takes about a minute.")
        built = shutil.copyfile(_compile(work, variables), scratch / EXTENSION.name)
        shutil.rmtree(work)  # The next step must prove that the extension needs no library of the toolchain.
        _run(scratch, {}, "loading the new extension", sys.executable, "-I", "-c", LOAD, str(built))
        shutil.copymode(PACKAGE / "__init__.py", built)  # The umask of sudo must not hide it from a service's user.
        with built.open("rb") as file:
            os.fsync(file.fileno())
        built.replace(EXTENSION)  # A running member may have the old file mapped, so it must not be overwritten.
    return True


def _compile(work: Path, variables: Mapping[str, str]) -> Path:
    """Run cargo, and return the path of the library. Only a clone with the user's own Rust keeps the build files."""
    if is_clone() and not variables:
        source, target = SOURCE, Path(os.environ.get("CARGO_TARGET_DIR") or SOURCE / "target")
    else:
        source, target = work / "raftcore", work / "target"
        shutil.copytree(SOURCE, source, ignore=shutil.ignore_patterns("target"))
        with (source / "Cargo.toml").open("a") as manifest:
            manifest.write("\n[workspace]\n")  # The environment can be inside the workspace of another Rust project.
    command = ["cargo", "rustc", "--quiet", "--release", "--locked", "--lib"]
    command += [f"--manifest-path={source / 'Cargo.toml'}", f"--target-dir={target}"]
    library = "libraftcore.so"
    if sys.platform == "darwin":  # The interpreter provides Python's symbols at run time.
        command += ["--", "-Clink-arg=-undefined", "-Clink-arg=dynamic_lookup"]
        library = "libraftcore.dylib"
    _run(work.parent, {**variables, "PYO3_NO_PYTHON": "1"}, "cargo", *command)
    return target / "release" / library


def _is_current() -> bool:
    from pyetcd.consensus.raft.rust_extension_check import check_extension  # That package needs protobuf.

    try:
        check_extension()
    except ImportError:
        return False
    # In a clone, the source can change without a new version number.
    sources = (path for pattern in CLONE_SOURCES if is_clone() for path in SOURCE.glob(pattern))
    return all(path.stat().st_mtime <= EXTENSION.stat().st_mtime for path in sources)


@contextmanager
def _locked() -> Iterator[None]:
    lock = os.open(PACKAGE, os.O_RDONLY)
    try:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            _report("Waiting for another build of the Raft extension to finish")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)


@contextmanager
def _scratch_directory() -> Iterator[Path]:
    """Yield a new directory. Those of earlier builds, which a power loss can leave behind, are deleted first."""
    SCRATCH_PARENT.mkdir(exist_ok=True)
    for leftover in SCRATCH_PARENT.glob(f"{SCRATCH_PREFIX}*"):
        shutil.rmtree(leftover, ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix=SCRATCH_PREFIX, dir=SCRATCH_PARENT, ignore_cleanup_errors=True) as scratch:
        yield Path(scratch)


def _run(scratch: Path, variables: Mapping[str, str], name: str, *command: str) -> None:
    """Run a step. After an interruption, its descendants end too, because they would keep writing to ``scratch``."""
    environment = {**os.environ, **variables}
    with start_process(command, env=environment, temporary_directory=scratch, stdin=subprocess.DEVNULL) as process:
        try:
            status = process.wait()
        except BaseException:
            watchdog.end(set(watchdog.running(process.pid)))
            raise
    if status:
        raise StepError(f"{name} failed with exit status {status}")


def _report(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(install_raft_extension(can_download="--no-download" not in sys.argv))
