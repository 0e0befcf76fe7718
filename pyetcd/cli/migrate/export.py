"""The ``pyetcd migrate export`` command, which continuously replicates one cluster to another."""

from __future__ import annotations

import argparse
from pathlib import Path

from pyetcd.cli.migrate.flags import access_from_args, split_endpoints


def export(given: argparse.Namespace, _: list[str]) -> int:
    """Run the export until the process receives SIGINT or SIGTERM."""
    import signal

    from pyetcd.cli.migrate.config import lock_data_dir
    from pyetcd.migrate.control_socket import ControlSocket
    from pyetcd.migrate.journal import Journal
    from pyetcd.migrate.reverse.export import Export
    from pyetcd.operations.logs.logger import Logger
    from pyetcd.remote_cluster.client import ClusterClient
    from pyetcd.server.datadir.contents import EXPORTED

    source = ClusterClient(split_endpoints(given.source), access_from_args(given))
    target = ClusterClient(split_endpoints(given.to), access_from_args(given, "to-"))
    data_dir = Path(given.data_dir)
    lock_data_dir(given.data_dir, EXPORTED)  # The directory stays locked until the process exits.
    running = Export(source, target, Journal(data_dir), Logger(), overwrite=given.overwrite)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: running.stop())
    control = ControlSocket(data_dir, {"status": running.status}, running.troubles)
    try:
        running.run()
    finally:
        control.close()
    return 0
