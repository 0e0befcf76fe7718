"""The graceful shutdown of a simulated member, in the order of Server.stop."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from pyetcd.errors import DiskFailure
from tests.simulation.clock import Killed

if TYPE_CHECKING:
    from tests.simulation.node import Node


def shut_down(node: Node) -> None:
    """Transfer leadership, finish the pending proposals, close the files and exit."""
    if not node.is_stopping:
        node.is_stopping = True
        node.leadership_transfer.begin(partial(node.loop.soon, _end_calls, node))


def _end_calls(node: Node) -> None:
    node.methods = {}
    node.member.leadership.stop_expiry()
    node.compactor.stop()
    node.member.stop(partial(node.loop.soon, _close, node))


def _close(node: Node) -> None:
    node.member.close()
    node.background.close()
    node.wal_writer.close()
    with suppress(OSError, DiskFailure):
        node.wal.close()
        node.backend.commit()
        node.backend.flush()
    raise Killed
