"""Download a Python that the server supports from conda-forge. tools/environment.sh calls this script.

The script runs on an unsupported Python, so it must work on 3.8 and needs only the standard library.

usage: download_python.py DIRECTORY [CHANNEL]
"""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

if __name__ == "__main__":
    sys.dont_write_bytecode = True  # With sudo, the clone would get directories that its owner cannot delete.
    sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from pyetcd.launch.conda_download import StepError, download_package, system_ca_file

VERSION = "3.14"
SPEC = f"python {VERSION}.* *_cp{VERSION.replace('.', '')}"  # The build string excludes the free-threaded build.
ADVICE = (
    f"Run the command again, or install Python {VERSION} yourself, for example with "
    f"'brew install python@{VERSION}' or 'uv python install {VERSION}'"
)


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
        print(f"Python {VERSION} was not found. Downloading Python {VERSION} from {channel} into {prefix}")
        sys.stdout.flush()
        shutil.rmtree(prefix, ignore_errors=True)
        try:
            prefix.mkdir(parents=True)  # The parent is gone if a concurrent download has failed.
            with tempfile.TemporaryDirectory(dir=prefix) as scratch:
                download_package(SPEC, prefix, channel, Path(scratch), _run)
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


def _trust_system_cas(ca_file: Path) -> None:
    """Replace conda's own list of CAs, which lacks those that an organization has added to the system."""
    system = system_ca_file()
    if system and ca_file.exists():
        ca_file.unlink()
        ca_file.symlink_to(system)


def _run(name: str, *command: str) -> None:
    """Run a command, and show its standard error only if it fails."""
    done = subprocess.run(command, stderr=subprocess.PIPE, text=True, errors="replace")
    if done.returncode:
        sys.stderr.write(done.stderr)
        raise StepError(f"{name} failed with exit status {done.returncode}")


def main(directory: str, channel: str = "conda-forge") -> int:
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, signal.default_int_handler)
    try:
        download(Path(directory).absolute(), channel)
    except (StepError, OSError) as error:
        print(f"cannot download Python {VERSION} from {channel}: {error}. {ADVICE}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
