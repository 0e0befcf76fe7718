"""Choose the account that runs PostgreSQL, which refuses to run as root."""

from __future__ import annotations

import json
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple


class Account(NamedTuple):
    """The settings for running PostgreSQL as an unprivileged user.

    ``programs`` is a PostgreSQL installation that the user can run, and ``home`` is a directory that the user can write
    to. ``popen_options`` are the arguments that make ``Popen`` switch to that user.
    """

    programs: Path
    home: Path
    popen_options: dict[str, Any]


@contextmanager
def unprivileged_account(programs: Path) -> Iterator[Account]:
    """Yield the settings for running PostgreSQL as a user other than root.

    ``programs`` is the directory in which PostgreSQL is installed. Normally, the settings select the current user.
    Under root, they select the user ``nobody``, and PostgreSQL is reinstalled in a temporary directory for that user.
    """
    with tempfile.TemporaryDirectory(prefix="compat-postgresql-") as directory:
        home = Path(directory) / "home"
        home.mkdir(mode=0o700)
        if os.geteuid() != 0:
            yield Account(programs, home, {})
            return
        nobody = pwd.getpwnam("nobody")
        os.chmod(directory, 0o755)
        os.chown(home, nobody.pw_uid, nobody.pw_gid)
        copy = Path(directory) / "programs"
        # The user nobody cannot read the original installation, which is in root's cache directory.
        _install_again(programs, copy)
        yield Account(copy, home, {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []})


def _install_again(programs: Path, target: Path) -> None:
    """Re-create the conda environment ``programs`` in the directory ``target``, without Vault.

    The packages are installed from micromamba's cache. Copying the environment would not work, because PostgreSQL's
    binaries contain their installation path.

    Raises CalledProcessError if micromamba exits with a nonzero status.
    """
    packages = [json.loads(path.read_text()) for path in programs.glob("conda-meta/*.json")]
    listing = target.with_suffix(".txt")
    listing.write_text("\n".join(["@EXPLICIT", *(one["url"] for one in packages if one["name"] != "vault")]))
    command = ["micromamba", "create", "--yes", "--quiet", "--no-pyc", "--prefix", str(target), "--file", str(listing)]
    subprocess.run(command, stdin=subprocess.DEVNULL, stdout=sys.stderr, check=True)
    for path in programs.glob("lib/python3*/site-packages/*"):  # the packages that pip installed
        if not (copy := target / path.relative_to(programs)).exists():
            (shutil.copytree if path.is_dir() else shutil.copy)(path, copy)
