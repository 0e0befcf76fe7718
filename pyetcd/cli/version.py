"""The ``pyetcd version`` command."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.cli.build_info import find_commit
from pyetcd.command_line.parser import CommandParser
from pyetcd.emulated_versions import RELEASES
from pyetcd.operations.config.flags import FLAGS
from pyetcd.version import PYETCD_VERSION, go_arch, go_os, runtime_label


def main(arguments: Sequence[str]) -> int:
    """Print the package version, the commit, the emulated etcd version and the platform."""
    build_parser().parse_args(arguments)
    print(f"pyetcd {PYETCD_VERSION}")
    print(f"Commit: {find_commit() or 'unknown'}")
    print(f"Compatible with: etcd {RELEASES[str(FLAGS['compat-release'].default)].version}")
    print(f"Python: {runtime_label()}")
    print(f"Platform: {go_os()}/{go_arch()}")
    return 0


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd version``."""
    return CommandParser(
        "pyetcd version",
        """Print the version of pyetcd and the Git commit that it was built from. The commit ID ends with "-dirty" if
        the source tree had uncommitted changes. The commit ID is "unknown" if the source tree had no Git metadata.

        To print the version in the format of 'etcd --version', use 'pyetcd --version' instead.""",
        "pyetcd version",
    )
