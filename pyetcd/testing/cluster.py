"""Several members inside the process of their tests, as one cluster."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Self

from pyetcd.launch.folder import TemporaryFolder
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import READY_SECONDS, NotReady
from pyetcd.testing.any_etcd import AnyEtcd
from pyetcd.testing.etcd import Etcd
from pyetcd.testing.settings import peer_flags

POLL_SECONDS = 0.005


class EtcdCluster(AnyEtcd):
    """A cluster on 127.0.0.1; each of ``members`` is an Etcd that can be stopped, started and have faults.

        with EtcdCluster(3) as cluster:
            cluster.leader.stop()
            cluster.client().put("a", "1")

    Their data is on disk, in a folder that goes with the cluster.  The other arguments are those of Etcd, for each.
    """

    def __init__(
        self,
        size: int = 3,
        *,
        release: str = "3.7",
        tls: bool = False,
        password: str = "",
        flags: Sequence[str] = (),
    ) -> None:
        super().__init__()
        self._folder = TemporaryFolder("etcd-cluster-")
        peers = {f"member{number}": f"http://127.0.0.1:{free_port()}" for number in range(1, size + 1)}
        self.members = [
            Etcd(
                self._folder.path / name,
                release=release,
                tls=tls,
                password=password,
                flags=[*peer_flags(name, peers), *flags],
            )
            for name in peers
        ]
        self.password = password
        self.tls_files = self.members[0].tls_files

    @property
    def url(self) -> str:
        """The URLs of all members, with commas between them."""
        return ",".join(member.url for member in self.members)

    @property
    def endpoints(self) -> list[str]:
        """``host:port`` of each member."""
        return [member.endpoint for member in self.members]

    @property
    def leader(self) -> Etcd:
        """The member that leads; during an election the one that will have won.  Raises NotReady without a majority."""
        deadline = time.monotonic() + READY_SECONDS
        while time.monotonic() < deadline:
            leader = max(self.members, key=lambda member: member.leading_term)
            if leader.leading_term:
                return leader
            time.sleep(POLL_SECONDS)
        raise NotReady(f"no member was elected within {READY_SECONDS:g} s")

    def advance(self, seconds: float) -> None:
        """Put the time of every member that runs forward; see ``Etcd.advance``."""
        running = [member for member in self.members if member.is_running]
        ended = [lease for member in running for lease in member.move_time(seconds)]
        for member in running:
            member.tell_ended(ended)

    # -- its life ----------------------------------------------------------------------------------------------------

    def start(self) -> Self:
        """Start every member; they serve when this returns.  Raises NotReady."""
        try:
            for member in self.members:  # one asks those before it, and would wait for members that do not answer yet
                member.launch()
            for member in self.members:
                member.wait_until_ready()
            self.leader.demand_password()
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self) -> None:
        """Stop those that run, the leader last: it would wait for another to take over."""
        for member in sorted(self.members, key=lambda member: member.leading_term):
            member.stop()

    def end(self) -> None:
        for member in self.members:
            member.close_clients()
        super().end()
        self._folder.remove()
