"""Upstream etcd servers for use as a source: a three-member cluster, a secured node and a gRPC proxy."""

from __future__ import annotations

from pathlib import Path

from pyetcd.launch.certificates import Authority
from pyetcd.launch.etcd_cluster import form_cluster
from pyetcd.launch.etcd_process import Advertised
from pyetcd.launch.program import Program
from tests.migrate.migration_process import upstream_server
from tests.servers import Server, etcdctl, free_ports
from tests.upstream_tools import require_tool


def advertising_server(folder: Path, *flags: str) -> Server:
    """Return an unstarted server that advertises its real URLs. A forced cutover connects to the advertised URLs."""
    server = upstream_server(folder, *flags)
    server.advertised = Advertised(f"http://{server.endpoint}", f"http://127.0.0.1:{server.peer_port}")
    return server


def three_member_cluster(program: Path, folder: Path, *, election_ms: int = 5000) -> list[Server]:
    """Return the three members of a cluster, without starting them.

    With the default election timeout, a busy machine causes no election. Fault runs tolerate elections, and shorten it.
    """
    members = {f"m{n}": Server((str(program),), folder / f"m{n}") for n in range(3)}
    form_cluster(members, "--heartbeat-interval=50", f"--election-timeout={election_ms}")
    return list(members.values())


class SecuredSource:
    """An upstream etcd server that requires mutual TLS and has a single user, root."""

    def __init__(self, folder: Path, password: str) -> None:
        require_tool("etcd")
        authority = self.authority = Authority(folder / "ca")
        pair, own = authority.server(), authority.issue("own")
        self.files = {"cacert": authority.file, "cert": own.cert, "key": own.key}
        self.password = folder / "password"
        self.password.write_text(password + "\n")
        self.server = upstream_server(folder)
        self.server.flags += (
            *(f"--listen-client-urls=https://{self.endpoint}", f"--advertise-client-urls=https://{self.endpoint}"),
            *(f"--cert-file={pair.cert}", f"--key-file={pair.key}", f"--trusted-ca-file={authority.file}"),
            "--client-cert-auth",
        )
        self.server.start()
        for words in (f"user add root:{password}", "user grant-role root root", "auth enable"):
            assert self.etcdctl(*words.split(), login=False)

    @property
    def endpoint(self) -> str:
        return self.server.endpoint

    def flags(self, prefix: str = "") -> list[str]:
        files = [f"--{prefix}{name}={file}" for name, file in self.files.items()]
        return [*files, f"--{prefix}user=root", f"--{prefix}password-file={self.password}"]

    def etcdctl(self, *words: str, login: bool = True) -> str:
        user = ["--user=root", f"--password={self.password.read_text().strip()}"] if login else []
        files = [f"--{name}={file}" for name, file in self.files.items()]
        done = etcdctl(self.endpoint, *files, *user, *words)
        assert done.returncode == 0, done.stderr
        return done.stdout.decode()


class GrpcProxy(Program):
    """An ``etcd grpc-proxy`` process in front of one endpoint."""

    def __init__(self, target: str, folder: Path) -> None:
        super().__init__([str(require_tool("etcd")), "grpc-proxy", "start"], folder, ())
        self.target, self.endpoint = target, f"127.0.0.1:{next(free_ports)}"

    def arguments(self) -> list[str]:
        addresses = [f"--listen-addr={self.endpoint}", f"--advertise-client-url={self.endpoint}"]
        return [*self.command, f"--endpoints={self.target}", *addresses, f"--data-dir={self.folder}"]

    def is_ready(self) -> bool:
        return "started gRPC proxy" in self.log_text()
