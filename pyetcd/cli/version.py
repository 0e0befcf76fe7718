"""The ``pyetcd version`` command."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.base.emulated_versions import RELEASES
from pyetcd.base.installation import HAS_ROCKSDB, is_compiled, raft_extension_advice
from pyetcd.cli.build_info import find_commit
from pyetcd.command_line.parser import CommandParser
from pyetcd.consensus.raft.rust_extension_check import StaleExtension, check_extension
from pyetcd.operations.config.flags import FLAGS
from pyetcd.version import PYETCD_VERSION, go_arch, go_os, runtime_label


def main(arguments: Sequence[str]) -> int:
    """Print the package version, the commit, the emulated etcd version, the platform and the optional parts."""
    build_parser().parse_args(arguments)
    print(f"pyetcd {PYETCD_VERSION}")
    print(f"Commit: {find_commit() or 'unknown'}")
    print(f"Compatible with: etcd {RELEASES[str(FLAGS['compat-release'].default)].version}")
    print(f"Python: {runtime_label()}")
    print(f"Platform: {go_os()}/{go_arch()}")
    print(f"Build: {'mypyc' if is_compiled() else 'pure Python (not compiled with mypyc)'}")
    print(f"RocksDB: {'installed' if HAS_ROCKSDB else 'not installed'}")
    print(f"Raft extension: {_raft_extension_state()}")
    return 0


def _raft_extension_state() -> str:
    try:
        check_extension()
    except ImportError as error:
        state = "out of date" if isinstance(error, StaleExtension) else "not installed"
        return f"{state}\n  Only multi-node clusters need the extension. {raft_extension_advice()}"
    return "installed"


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd version``."""
    return CommandParser(
        "pyetcd version",
        """Print the version of pyetcd and the Git commit that it was built from. The commit ID ends with "-dirty" if
        the source tree had uncommitted changes. The commit ID is "unknown" if the source tree had no Git metadata.
        The output also shows whether this is the mypyc build, and whether RocksDB and the Raft extension are installed.

        To print the version in the format of 'etcd --version', use 'pyetcd --version' instead.""",
        "pyetcd version",
    )
