"""A cluster that others own and use, as a judge may find it: of one member or three, with TLS, with users."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from pyetcd.launch.certificates import Authority
from tests.clusters.cluster import Cluster, eventually

LISTS = ("member list", "user list", "role list", "alarm list", "lease list", "get --from-key ! --keys-only")


class Living(Cluster):
    """Members by the letters of their kinds: ``p`` for ours, ``o`` for official.  ``tls``: what its clients need."""

    def __init__(self, kinds: str, folder: Path, *flags: str, tls: bool = False) -> None:
        super().__init__(kinds, folder, ["--unsafe-no-fsync", *flags])
        self.tls: tuple[str, ...] = ()
        if tls:
            self._secure(Authority(folder / "ca"))

    def _secure(self, authority: Authority) -> None:
        """Demand a certificate of every client; the one that is used here is root's."""
        server, root = authority.server(), authority.issue("root", "root")
        self.tls = (f"--cacert={authority.file}", f"--cert={root.cert}", f"--key={root.key}")
        flags = (f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={authority.file}")
        for member in self.members.values():
            url = f"https://{member.endpoint}"
            listen = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
            member.flags += (*flags, *listen, "--client-cert-auth")

    def __enter__(self) -> Living:
        """Wait until all members know the release of what they store: a new cluster decides that a moment later."""
        super().__enter__()
        eventually(lambda: all(self.status(name).get("storageVersion", "").startswith("3.7") for name in self.members))
        return self

    def status(self, name: str) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.ask(name, *self.tls, "endpoint", "status", "-w", "json"))[0]["Status"]
        return found

    @property
    def url(self) -> str:
        """That of the first member."""
        return f"http{'s' if self.tls else ''}://{self.members['a'].endpoint}"

    def ctl(self, *words: str) -> str:
        """Make a call of etcdctl that succeeds."""
        return self.ask("a", *self.tls, *words)

    def guard(self) -> tuple[str, ...]:
        """Authentication goes on, with a user of somebody else's; returns root's flags."""
        for words in ("user add root:word", "user grant-role root root", "role add app", "user add bystander:b"):
            self.ctl(*words.split())
        self.ctl("role", "grant-permission", "app", "readwrite", "app/", "app0")
        self.ctl("user", "grant-role", "bystander", "app")
        self.ctl("auth", "enable")
        return ("--user=root:word",)

    def standing(self, *login: str) -> list[str]:
        """Return everything that its owner would miss."""
        return [self.ctl(*login, *words.split()) for words in LISTS]
