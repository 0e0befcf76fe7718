"""The ``pyetcd migrate export`` command, which continuously replicates one cluster to another."""

from __future__ import annotations

import argparse
from pathlib import Path

from pyetcd.cli.migrate.flags import access_of, endpoints_in


def export(given: argparse.Namespace, _: list[str]) -> int:
    """Run the export until the process receives SIGINT or SIGTERM."""
    import signal

    from pyetcd.cli.migrate.config import claim_for
    from pyetcd.migrate.control_socket import Control
    from pyetcd.migrate.journal import Journal
    from pyetcd.migrate.reverse.export import Export
    from pyetcd.operations.logs.logger import Logger
    from pyetcd.remote_cluster.client import ClusterClient
    from pyetcd.server.datadir.contents import EXPORTED

    source = ClusterClient(endpoints_in(given.source), access_of(given))
    target = ClusterClient(endpoints_in(given.to), access_of(given, "to-"))
    data_dir = Path(given.data_dir)
    claim_for(given.data_dir, EXPORTED)  # The directory stays locked until the process exits.
    running = Export(source, target, Journal(data_dir), Logger(), overwrite=given.overwrite)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: running.stop())
    control = Control(data_dir, {"status": running.status}, running.troubles)
    try:
        running.run()
    finally:
        control.close()
    return 0
