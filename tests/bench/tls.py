"""Add a TLS port to a server, and run etcd's benchmark tool on that port."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.launch.certificates import Authority
from tests.bench.tools import Load, benchmark
from tests.servers import Server, free_ports


def with_tls(server: Server) -> None:
    """Give a server a certificate and a second client URL. Call this before the server starts."""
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
    """Return a workload that runs etcd's benchmark tool on the TLS port."""

    def run(server: Server, total: int) -> Load:
        endpoint = f"https://127.0.0.1:{(server.folder / 'secure').read_text()}"
        authority = f"--cacert={server.folder / 'certificates' / 'ca.crt'} "
        return benchmark(endpoint, authority + arguments.format(total=total), total)

    return run
