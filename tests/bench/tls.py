"""Servers with a TLS port beside the plain one, and etcd's benchmark over it."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.launch.certificates import Authority
from tests.bench.tools import Load, benchmark
from tests.servers import Server, free_ports


def with_tls(server: Server) -> None:
    """Gives a server that has not started yet a certificate and a second client URL."""
    authority = Authority(server.folder / "certificates")
    pair = authority.server()
    secure_port = next(free_ports)
    (server.folder / "secure").write_text(str(secure_port))
    server.flags = (
        *server.flags,
        f"--listen-client-urls=http://{server.endpoint},https://127.0.0.1:{secure_port}",
        f"--cert-file={pair.cert}",
        f"--key-file={pair.key}",
    )


def over_tls(arguments: str) -> Callable[[Server, int], Load]:
    """As loads.of_tool, over the TLS port."""

    def run(server: Server, total: int) -> Load:
        endpoint = f"https://127.0.0.1:{(server.folder / 'secure').read_text()}"
        authority = f"--cacert={server.folder / 'certificates' / 'ca.crt'} "
        return benchmark(endpoint, authority + arguments.format(total=total), total)

    return run
