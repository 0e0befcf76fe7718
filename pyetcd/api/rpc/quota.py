"""Checks whether a write fits in the storage quota (--quota-backend-bytes).

This check runs before the arguments of the write are validated (docs/protocol/kv.md#order-of-checks).
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from pyetcd.api.rpc.errors import fail
from pyetcd.errors import NoSpace
from pyetcd.state.apply.quota import cost
from pyetcd.state.cluster.alarms import NOSPACE, activation_request

if TYPE_CHECKING:
    from pyetcd.api.rpc.authorization import Guard
    from pyetcd.transport.http2.call_interface import Call


def fits_quota(guard: Guard, call: Call, field: str, r: Any) -> bool:
    """Return True if the request ``r`` fits in the storage quota.

    Otherwise, activate the NOSPACE alarm, fail ``call`` and return False. To save time, callers skip this check unless
    the database is almost full (``Quota.near_limit``).

    ``field`` is the name of the request's field in InternalRaftRequest, such as "put".
    """
    member = guard.member
    if member.machine.quota.fits(cost(field, r)):
        return True
    alarm = activation_request(member.id, NOSPACE)
    # The request fails whether or not the alarm is raised, but only after the alarm's proposal has finished.
    guard.propose(call, "alarm", alarm.SerializeToString(), alarm, partial(_reject, call))
    return False


def _reject(call: Call, _result: object) -> None:
    fail(call, NoSpace())
