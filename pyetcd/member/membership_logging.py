"""Log membership changes with etcd's messages.

See docs/protocol/logs-and-metrics.md#lines-about-membership-and-versions.
"""

from __future__ import annotations

from typing import Final

from pyetcd.base.log_interface import LineLog
from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType
from pyetcd.state.cluster.membership import MemberInfo, Membership

CHANGE_NAMES: Final[dict[int, str]] = {
    ConfChangeType.ADD_NODE: "ConfChangeAddNode",
    ConfChangeType.REMOVE_NODE: "ConfChangeRemoveNode",
    ConfChangeType.UPDATE_NODE: "ConfChangeUpdateNode",
    ConfChangeType.ADD_LEARNER_NODE: "ConfChangeAddLearnerNode",
}


def log_applied(log: LineLog, own_id: int, membership: Membership, change: ConfChange, old: MemberInfo | None) -> None:
    """Log a membership change that has just been applied.

    ``old`` describes the affected member before the change, or is None if the member was just added.
    """
    own: dict[str, object] = {"cluster-id": f"{membership.cluster_id:x}", "local-member-id": f"{own_id:x}"}
    new = membership.members.get(change.node_id)
    if new is None:
        assert old is not None
        log.info("removed member", own | _described("removed-remote-peer", "urls", old))
    elif old is None:
        log.info("added member", own | _described("added-peer", "peer-urls", new))
    elif change.type == ConfChangeType.UPDATE_NODE:
        log.info("updated member", own | _described("updated-remote-peer", "urls", new))
    else:
        log.info("promote member", {**own, "promoted-member-id": f"{new.id:x}"})


def log_requested(log: LineLog, own_id: int, change: ConfChange) -> None:
    """Log that a requested membership change has been applied.

    Only the member that received the client's request writes this message.
    """
    fields = {"raft-conf-change": CHANGE_NAMES[change.type], "raft-conf-change-node-id": f"{change.node_id:x}"}
    log.info("applied a configuration change through raft", {"local-member-id": f"{own_id:x}", **fields})


def _described(prefix: str, urls: str, member: MemberInfo) -> dict[str, object]:
    return {
        f"{prefix}-id": f"{member.id:x}",
        f"{prefix}-{urls}": list(member.peer_urls),
        f"{prefix}-is-learner": member.is_learner,
    }
