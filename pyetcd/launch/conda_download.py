"""Download one conda package with its dependencies, even if py-rattler is not installed.

tools/download_python.py uses this module on an unsupported Python, so it must work on 3.8 and import nothing from
pyetcd. py-rattler runs in a child process, for which this file is the script.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path

SYSTEM_CA_FILES = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem")


class StepError(Exception):
    """A step of a download or a build failed. The message gives the cause."""


def download_package(spec: str, prefix: Path, channel: str, scratch: Path, run: Callable[..., None]) -> None:
    """Print the size of the download, and install the package ``spec`` into ``prefix``.

    The caller must delete ``scratch``. ``run`` takes the name of a step and its command, and raises StepError if the
    command fails.
    """
    run("the download", _python_with_rattler(scratch, run), __file__, spec, str(prefix), channel, str(scratch))


def system_ca_file() -> str | None:
    """Return the system's list of CAs. conda's own list lacks those that an organization has added."""
    return next(filter(os.path.exists, SYSTEM_CA_FILES), None)


def _python_with_rattler(scratch: Path, run: Callable[..., None]) -> str:
    if find_spec("rattler"):
        return sys.executable
    if not find_spec("ensurepip"):
        raise StepError(f"{sys.executable} has no pip. On Debian and Ubuntu, install the python3-venv package")
    run("venv", sys.executable, "-I", "-m", "venv", str(scratch))
    python = f"{scratch}/bin/python"
    options = "--quiet", "--disable-pip-version-check", "--no-compile", "--only-binary=:all:"
    run("pip", python, "-I", "-m", "pip", "install", *options, "py-rattler>=0.25")  # Later versions need Python 3.10.
    return python


async def _install(spec: str, prefix: str, channel: str, scratch: str) -> None:
    from rattler import Gateway, VirtualPackage, install, solve

    records = await solve([channel], [spec], Gateway(Path(scratch, "index")), virtual_packages=VirtualPackage.detect())
    package = next(each for each in records if each.name.normalized == spec.split()[0])
    megabytes = sum(each.size or 0 for each in records) / 1e6
    print(f"Downloading {package.name.normalized} {package.version} ({megabytes:.0f} MB)", flush=True)
    await install(records, prefix, Path(scratch, "packages"), execute_link_scripts=False, show_progress=False)


def _install_in_child_process(*arguments: str) -> None:
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # The parent reports Ctrl-C, and cleans up.
    try:
        asyncio.run(_install(*arguments))
    except Exception as error:  # py-rattler's exceptions have no common base class.
        print(" ".join(str(error).split()), file=sys.stderr, flush=True)
        os._exit(1)
    os._exit(0)  # py-rattler's threads crash if they call Python while the interpreter shuts down.


if __name__ == "__main__":
    _install_in_child_process(*sys.argv[1:])
