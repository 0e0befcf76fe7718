"""Check that the Raft extension was compiled from the current sources in raftcore/.

In an editable install, changes to the Python sources take effect immediately, but the Rust extension is not recompiled.
Without this check, a member could run Rust code with bugs that have since been fixed.
"""

from __future__ import annotations

from importlib import import_module
from typing import Final

from pyetcd.base.installation import raft_extension_advice

REQUIRED_VERSION: Final = 6
"""The value of VERSION in raftcore/src/lib.rs.  Increase both numbers with every change in raftcore/."""


class StaleExtension(ImportError):
    """The Raft extension was compiled for another version of pyetcd."""


def check_extension() -> None:
    """Check that the native Raft extension (``raftcore``) is installed and has the required version.

    Raises ImportError if the extension is missing, or StaleExtension if its version differs from REQUIRED_VERSION.
    """
    extension = import_module("pyetcd.consensus.raft.raftcore")
    found = getattr(extension, "VERSION", 0)  # The first builds had no version.
    if found != REQUIRED_VERSION:
        raise StaleExtension(
            f"the Raft extension {extension.__file__} is stale: it has version {found}, but this pyetcd requires "
            f"version {REQUIRED_VERSION}. {raft_extension_advice()}"
        )
