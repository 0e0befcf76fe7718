"""Implements systemd's readiness notification, which is one datagram to the socket that NOTIFY_SOCKET names."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping

from pyetcd.operations.logs.logger import Logger


def notify_ready(log: Logger | None = None, environ: Mapping[str, str] = os.environ) -> bool:
    """Notify the service manager, if there is one, that the server is ready. Return whether it was notified."""
    log = log or Logger()
    log.info("notifying init daemon")
    address = environ.get("NOTIFY_SOCKET", "")
    notified = False
    if address:
        if address.startswith("@"):
            address = "\0" + address[1:]  # an abstract socket
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
                channel.sendto(b"READY=1", address)
            notified = True
        except OSError as error:
            log.error("failed to notify systemd for readiness", error=str(error))
            return False
    log.info("successfully notified init daemon")
    return notified
