"""Run several server subprocesses as one cluster."""

from collections.abc import Collection, Mapping

from pyetcd.launch.etcd_process import EtcdProcess, identity_flags


def form_cluster(members: Mapping[str, EtcdProcess], *flags: str) -> None:
    """Set the flags that make the unstarted servers, which are given by name, the members of one new cluster."""
    peers = {name: member.peer_url for name, member in members.items()}
    for name, member in members.items():
        member.flags = (*identity_flags(name, peers), f"--advertise-client-urls={member.url}", *flags)


def start_members(members: Collection[EtcdProcess], timeout: float = 120.0) -> None:
    """Start all members before waiting for any, because none becomes ready without a quorum.

    Raises NotReady if a member fails to start. The caller must then stop the other members.
    """
    for member in members:
        member.launch()
    for member in members:
        member.wait_until_ready(timeout)
