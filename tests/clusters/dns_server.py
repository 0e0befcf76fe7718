"""A minimal DNS server, and a way to make a process use it instead of the system resolver."""

from __future__ import annotations

import socket
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from twisted.names import dns

BIND_RESOLV_CONF = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
"""A script for ``unshare --mount sh -c``. Its arguments are a resolv.conf file and the command to run."""


def can_redirect() -> bool:
    """Return whether a test has permission to give a process its own /etc/resolv.conf."""
    argv = ["unshare", "--mount", "sh", "-c", BIND_RESOLV_CONF, "/dev/null", "true"]
    try:
        return subprocess.run(argv, capture_output=True).returncode == 0
    except OSError:
        return False


class DnsServer:
    """Resolves every name in ``domain`` to 127.0.0.1.

    ``services`` maps each service to the hosts and ports of its SRV records. While ``silent`` is true, the server
    ignores queries.
    """

    def __init__(self, domain: str, services: Mapping[str, Sequence[tuple[str, int]]]) -> None:
        self.domain = domain
        self.services = services
        self.silent = False
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self.address = next(filter(self._bound, (f"127.0.53.{last}" for last in range(1, 255))))

    def _bound(self, address: str) -> bool:
        try:
            self._socket.bind((address, 53))
        except OSError:
            return False
        return True

    def __enter__(self) -> DnsServer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.sendto(b"", self._socket.getsockname())
        self._thread.join()
        self._socket.close()

    def command(self, words: Sequence[str], folder: Path) -> tuple[str, ...]:
        """Wrap a command so that it resolves names through this server."""
        resolvers = folder / "resolv.conf"
        resolvers.write_text(f"nameserver {self.address}\n")
        return ("unshare", "--mount", "sh", "-c", BIND_RESOLV_CONF, str(resolvers), *words)

    def _serve(self) -> None:
        """Respond to queries until an empty datagram arrives."""
        while (received := self._socket.recvfrom(4096))[0]:
            if not self.silent:
                self._socket.sendto(self._answer(received[0]), received[1])

    def _answer(self, data: bytes) -> bytes:
        question = dns.Message()
        question.fromStr(data)
        (query,) = question.queries
        name = query.name.name.decode().lower()
        records: list[dns.IEncodableRecord] = []
        if query.type == dns.SRV:
            found = self.services.get(name.removesuffix(f"._tcp.{self.domain}"), ())
            records = [dns.Record_SRV(0, 0, port, f"{host}.{self.domain}") for host, port in found]
        elif query.type == dns.A and name.endswith(self.domain):
            records = [dns.Record_A("127.0.0.1")]
        answer = dns.Message(id=question.id, answer=1, recDes=1, recAv=1)
        answer.rCode = dns.OK if records or query.type == dns.AAAA else dns.ENAME
        answer.queries = question.queries
        answer.answers = [dns.RRHeader(name.encode(), query.type, dns.IN, 5, record) for record in records]
        return answer.toStr()
