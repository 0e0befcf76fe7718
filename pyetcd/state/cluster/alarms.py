"""Stores the active alarms by type and member. In the database's ``alarm`` bucket, each key is an encoded AlarmMember.

The values in the bucket are empty.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.backend import Backend, Bucket

NONE: Final = 0
NOSPACE: Final = 1
CORRUPT: Final = 2


def activation_request(member: int, alarm: int) -> rpc.AlarmRequest:
    """Return the AlarmRequest that activates an alarm of the type ``alarm`` for the member ID ``member``."""
    return rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member, alarm=alarm)  # type: ignore[arg-type]


@dataclass(slots=True)
class Alarms:
    """The active alarms. Activating and deactivating are idempotent (docs/protocol/maintenance.md#alarms)."""

    backend: Backend
    active: dict[int, dict[int, bytes]] = field(default_factory=dict)  # alarm type → member ID → marshalled AlarmMember
    net_activations: Counter[tuple[int, int]] = field(default_factory=Counter)
    """The number of activations minus deactivations since startup, by member ID and alarm type."""

    def load(self) -> None:
        """Load the active alarms from the backend after a restart."""
        self.active = {}
        for key, _ in self.backend.scan(Bucket.ALARM, b"", None):
            entry = rpc.AlarmMember.FromString(key)
            self.active.setdefault(entry.alarm, {})[entry.memberID] = key

    def get(self, alarm: int = NONE) -> list[bytes]:
        """Return the encoded AlarmMembers of the type ``alarm``, or of all types if ``alarm`` is NONE."""
        kinds = self.active.values() if alarm == NONE else [self.active.get(alarm, {})]
        return [row for members in kinds for row in members.values()]

    def activate(self, member_id: int, alarm: int) -> bytes:
        """Activate an alarm and return its encoded AlarmMember, even if the alarm was already active."""
        members = self.active.setdefault(alarm, {})
        row = members.get(member_id)
        if row is None:
            row = members[member_id] = marshal(member_id, alarm)
            self.backend.put(Bucket.ALARM, row, b"")
        self.net_activations[member_id, alarm] += 1
        return row

    def deactivate(self, member_id: int, alarm: int) -> bytes | None:
        """Deactivate an alarm and return its encoded AlarmMember, or None if the alarm was not active."""
        row = self.active.get(alarm, {}).pop(member_id, None)
        if row is not None:
            self.backend.delete(Bucket.ALARM, row)
            self.net_activations[member_id, alarm] -= 1
        return row


def marshal(member_id: int, alarm: int) -> bytes:
    """Encode an AlarmMember. Unknown alarm types are preserved, as in etcd 3.7."""
    return bytes(rpc.AlarmMember(memberID=member_id, alarm=alarm).SerializeToString())  # type: ignore[arg-type]
