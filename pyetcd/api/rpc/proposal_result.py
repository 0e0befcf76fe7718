"""Responds to a request that went through the Raft log."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyetcd.api.rpc.errors import fail
from pyetcd.state.apply.result import ApplyResult

if TYPE_CHECKING:
    from pyetcd.member.member import Member
    from pyetcd.member.proposal import Result
    from pyetcd.transport.http2.call_interface import Call


def answer(member: Member, call: Call, result: Result) -> None:
    """Respond to the request ``call`` with the result of applying its log entry, or with the error."""
    if isinstance(result, ApplyResult):
        call.reply(member.header(result.revision) + result.body)
    else:
        fail(call, result)
