"""Keep a migration independent of the one member that --from may name."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.remote_cluster.client import ClusterClient

from ..state.state_file import StateFile
from ..state.states import SourceMember

NO_FAILOVER = (
    "failover: --from has one URL, and the other members could not be confirmed at their advertised client URLs. If "
    "that URL fails, replication and forwarded requests stop. List every member in --from"
)


def prepare_failover(source: ClusterClient, state_file: StateFile, members: Sequence[SourceMember]) -> None:
    """Let ``source`` fail over to the other voting members, or save a warning for ``status`` if it cannot."""
    voters = [each for each in members if not each["is_learner"]]
    has_peers = len(voters) > 1
    if has_peers:
        source.identity.discover_members({url: each["id"] for each in voters for url in each["client_urls"]})
    warnings, is_alone = state_file.get("warnings", []), has_peers and len(source.all_endpoints) == 1
    if is_alone != (NO_FAILOVER in warnings):
        others = [each for each in warnings if each != NO_FAILOVER]
        state_file.save(warnings=others + [NO_FAILOVER] * is_alone or None)
