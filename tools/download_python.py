"""Download a Python that the server supports from conda-forge. tools/environment.sh calls this script.

The script runs on an unsupported Python, so it must work on 3.8 and import nothing from pyetcd.

usage: download_python.py DIRECTORY [CHANNEL]
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

VERSION = "3.14"
SYSTEM_CA_FILES = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem")
ADVICE = (
    f"Run the command again, or install Python 3.11 to {VERSION} yourself, for example with "
    f"'brew install python@{VERSION}' or 'uv python install {VERSION}'"
)


class DownloadError(Exception):
    """A step of the download failed. The message gives the cause."""


def download(prefix: Path, channel: str) -> None:
    """Install Python into ``prefix``, unless it is already complete. After a failure, ``prefix`` does not exist."""
    # conda packages embed their path, so a marker file takes the place of an atomic rename.
    marker = prefix / ".complete"
    prefix.parent.mkdir(parents=True, exist_ok=True)
    lock = os.open(prefix.parent, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if marker.exists():
            return
        print(f"Python 3.11 to {VERSION} was not found. Downloading Python {VERSION} from {channel} into {prefix}")
        sys.stdout.flush()
        shutil.rmtree(prefix, ignore_errors=True)
        try:
            prefix.mkdir(parents=True)  # The parent is gone if a concurrent download has failed.
            with tempfile.TemporaryDirectory(dir=prefix) as scratch:
                _run("py-rattler", _python_with_rattler(scratch), __file__, "--install", str(prefix), channel, scratch)
            _run("the downloaded Python", str(prefix / "bin" / "python3"), "-c", "import ssl, venv")
            _trust_system_cas(prefix / "ssl" / "cert.pem")
            marker.touch()
        except BaseException:
            shutil.rmtree(prefix, ignore_errors=True)
            with suppress(OSError):
                prefix.parent.rmdir()
            raise
    finally:
        os.close(lock)


def _python_with_rattler(scratch: str) -> str:
    if find_spec("rattler"):
        return sys.executable
    if not find_spec("ensurepip"):
        raise DownloadError(f"{sys.executable} has no pip. On Debian and Ubuntu, install the python3-venv package")
    _run("venv", sys.executable, "-m", "venv", scratch)
    python = f"{scratch}/bin/python"
    options = "--quiet", "--disable-pip-version-check", "--no-compile", "--only-binary=:all:"
    _run("pip", python, "-m", "pip", "install", *options, "py-rattler>=0.25")  # Later versions need Python 3.10.
    return python


def _trust_system_cas(ca_file: Path) -> None:
    """Replace conda's own list of CAs, which lacks those that an organization has added to the system."""
    system = next(filter(os.path.exists, SYSTEM_CA_FILES), None)
    if system and ca_file.exists():
        ca_file.unlink()
        ca_file.symlink_to(system)


def _run(name: str, *command: str) -> None:
    """Run a command, and show its output only if it fails."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    if done.returncode:
        sys.stderr.write(done.stdout)
        raise DownloadError(f"{name} failed with exit status {done.returncode}")


async def _install(prefix: str, channel: str, scratch: str) -> None:
    from rattler import Gateway, VirtualPackage, install, solve

    # The build string excludes the free-threaded build.
    spec = f"python {VERSION}.* *_cp{VERSION.replace('.', '')}"
    records = await solve([channel], [spec], Gateway(Path(scratch, "index")), virtual_packages=VirtualPackage.detect())
    await install(records, prefix, Path(scratch, "packages"), execute_link_scripts=False, show_progress=False)


def main(directory: str, channel: str = "conda-forge") -> int:
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, signal.default_int_handler)
    try:
        download(Path(directory).absolute(), channel)
    except (DownloadError, OSError) as error:
        print(f"cannot download Python {VERSION} from {channel}: {error}. {ADVICE}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


def install_in_child_process(*arguments: str) -> None:
    try:
        asyncio.run(_install(*arguments))
    except Exception as error:  # py-rattler's exceptions have no common base class.
        print(" ".join(str(error).split()), file=sys.stderr, flush=True)
        os._exit(1)
    os._exit(0)  # py-rattler's threads crash if they call Python while the interpreter shuts down.


if __name__ == "__main__":
    if sys.argv[1] == "--install":
        install_in_child_process(*sys.argv[2:])
    else:
        sys.exit(main(*sys.argv[1:]))
