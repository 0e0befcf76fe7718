"""Writes the log to systemd's journal (``--log-outputs=systemd/journal``).

Each line is sent as one datagram in the journal's native protocol.
"""

from __future__ import annotations

import json
import os
import socket
import sys
from contextlib import suppress

from pyetcd.errors import ConfigError

SOCKET = "/run/systemd/journal/socket"
_PRIORITIES = {"debug": 7, "info": 6, "warn": 4, "error": 3, "dpanic": 2, "panic": 2, "fatal": 2}
_INFO = 6


class SystemdJournal:
    """A log destination that writes to systemd's journal. Lines that the journal does not accept go to standard error.

    Raises ConfigError with etcd's message if there is no journal.
    """

    def __init__(self, address: str = SOCKET) -> None:
        self._channel = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._identifier = os.path.basename(sys.argv[0])
        try:
            self._channel.connect(address)
        except OSError as error:
            self._channel.close()
            reason = os.strerror(error.errno or 0).lower()
            raise ConfigError(f"can't find journal (dial unixgram {address}: connect: {reason})") from None

    def write(self, data: bytes) -> None:
        try:
            self._channel.send(self._entry(data))
        except OSError:
            with suppress(OSError):
                os.write(2, data)  # A thread that blocks inside sys.stderr would also block the exit.

    def _entry(self, data: bytes) -> bytes:
        try:
            line = json.loads(data)
            level, caller = str(line["level"]), str(line["caller"])
        except (ValueError, KeyError):  # a line in console format
            level, caller = "", ""
        fields = {
            "PRIORITY": str(_PRIORITIES.get(level, _INFO)),
            "PACKAGE": os.path.dirname(caller),
            "SYSLOG_IDENTIFIER": self._identifier,
        }
        field_lines = "".join(f"{name}={value}\n" for name, value in fields.items())
        return b"MESSAGE\n" + len(data).to_bytes(8, "little") + data + b"\n" + field_lines.encode()
