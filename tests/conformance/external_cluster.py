"""An existing cluster for the conformance suite to test, with any number of members and optional TLS and users."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from pyetcd.launch.certificates import Authority
from tests.clusters.cluster import Cluster, eventually

LISTS = ("member list", "user list", "role list", "alarm list", "lease list", "get --from-key ! --keys-only")


class ExternalCluster(Cluster):
    """A cluster with one member for each letter of ``kinds``: ``p`` is pyetcd and ``o`` is upstream etcd.

    The ``tls`` attribute has the flags that a client needs to connect.
    """

    def __init__(self, kinds: str, folder: Path, *flags: str, tls: bool = False) -> None:
        super().__init__(kinds, folder, ["--unsafe-no-fsync", *flags])
        self.tls: tuple[str, ...] = ()
        if tls:
            self._secure(Authority(folder / "ca"))

    def _secure(self, authority: Authority) -> None:
        """Require mutual TLS, and issue a client certificate for the user root."""
        server, root = authority.server(), authority.issue("root", "root")
        self.tls = (f"--cacert={authority.file}", f"--cert={root.cert}", f"--key={root.key}")
        flags = (f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={authority.file}")
        for member in self.members.values():
            url = f"https://{member.endpoint}"
            listen = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
            member.flags += (*flags, *listen, "--client-cert-auth")

    def __enter__(self) -> ExternalCluster:
        """Start the members, and wait until all report a storage version. A new cluster sets that version late."""
        super().__enter__()
        eventually(lambda: all(self.status(name).get("storageVersion", "").startswith("3.7") for name in self.members))
        return self

    def status(self, name: str) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.ask(name, *self.tls, "endpoint", "status", "-w", "json"))[0]["Status"]
        return found

    @property
    def url(self) -> str:
        """The client URL of the first member."""
        return f"http{'s' if self.tls else ''}://{self.members['a'].endpoint}"

    def ctl(self, *words: str) -> str:
        """Run an etcdctl command that must succeed, and return its output."""
        return self.ask("a", *self.tls, *words)

    def enable_auth(self) -> tuple[str, ...]:
        """Enable authentication with root and an unrelated user, and return the flags that authenticate as root."""
        for arguments in ("user add root:word", "user grant-role root root", "role add app", "user add bystander:b"):
            self.ctl(*arguments.split())
        self.ctl("role", "grant-permission", "app", "readwrite", "app/", "app0")
        self.ctl("user", "grant-role", "bystander", "app")
        self.ctl("auth", "enable")
        return ("--user=root:word",)

    def read_state(self, *login: str) -> list[str]:
        """Return the state that a test run must not change: members, users, roles, alarms, leases and keys."""
        return [self.ctl(*login, *arguments.split()) for arguments in LISTS]
