"""Compile the packages on the server's request path with mypyc (``make compiled``).

The build is installed in its own environment, build/compiled, which shares the packages of .venv. To run the compiled
server, use ``build/compiled/bin/pyetcd``. ``make serve`` and ``make cluster`` start the compiled server if no source
file has changed since the build. Otherwise, they start the pure-Python server.

usage: python -m tools.build_mypyc
"""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import venv
from functools import cache
from pathlib import Path

from tools.wheel import ROOT, build_compiled

FOLDER = ROOT / "build" / "compiled"
SERVER = FOLDER / "bin" / "pyetcd"
CHECKSUM_FILE = FOLDER / "made-of"
RAFT_PACKAGE = "pyetcd/consensus/raft"


def is_current() -> bool:
    """Return whether the compiled build exists and matches the current source."""
    return CHECKSUM_FILE.exists() and CHECKSUM_FILE.read_text() == source_checksum()


@cache
def server_path() -> str:
    """Return the path of the ``pyetcd`` executable.

    The function selects the mypyc build if that build is up to date, and the pure-Python build otherwise.
    """
    return str(SERVER if is_current() else Path(sys.executable).with_name("pyetcd"))


def source_checksum() -> str:
    """Return a checksum of the build's inputs: the Python version, the source and any built Raft extension."""
    parts = ("pyetcd", "pyetcd_entry", "migrate", "backup", "conformance", "compat")
    paths = [path for part in parts for path in (ROOT / part).rglob("*.py")]
    digest = hashlib.sha256(sys.version.encode())
    for path in (ROOT / "setup.py", ROOT / "deploy" / "etcd_proxy.py", *sorted(paths), *built_extensions()):
        digest.update(f"{path.relative_to(ROOT)}\n".encode() + path.read_bytes())
    return digest.hexdigest()


def built_extensions() -> list[Path]:
    return sorted((ROOT / RAFT_PACKAGE).glob("raftcore*.so"))


def has_compiler() -> bool:
    compiler = (sysconfig.get_config_var("CC") or "cc").split()[0]
    return bool(shutil.which(compiler)) and Path(sysconfig.get_path("include"), "Python.h").exists()


def make() -> None:
    checksum = source_checksum()
    CHECKSUM_FILE.unlink(missing_ok=True)
    with tempfile.TemporaryDirectory() as scratch:
        wheel = build_compiled(Path(scratch), engine="without")
        venv.create(FOLDER, symlinks=True)
        shared = sysconfig.get_path("purelib")
        packages = Path(sysconfig.get_path("purelib", vars={"base": str(FOLDER)}))
        (packages / "shared.pth").write_text(f"{shared}\n")
        pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", str(FOLDER)]
        subprocess.run([*pip, "install", "--quiet", "--no-deps", "--force-reinstall", str(wheel)], check=True)
    # The clone's extension is copied, because the Rust toolchain that built it may have been removed.
    for extension in built_extensions():
        (packages / RAFT_PACKAGE / extension.name).unlink(missing_ok=True)  # A running member may have it mapped.
        shutil.copy(extension, packages / RAFT_PACKAGE)
    CHECKSUM_FILE.write_text(checksum)


def main() -> int:
    if is_current():
        return 0
    if not has_compiler():
        print("cannot compile the server: install a C compiler and the Python headers (python3-dev)", file=sys.stderr)
        return 1
    print("Compiling the server with mypyc. This takes a few minutes.", flush=True)
    try:
        make()
    except KeyboardInterrupt:
        shutil.rmtree(FOLDER, ignore_errors=True)  # it may not exist yet
        return 130
    print(
        f"'make serve' and 'make cluster' now use the compiled server, {SERVER}. After a source file changes, they use "
        "the pure-Python server until you run 'make compiled' again."
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
