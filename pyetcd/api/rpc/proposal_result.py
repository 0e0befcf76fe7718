"""Sends the response to a request after the request's Raft log entry has been applied or has failed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyetcd.api.rpc.errors import fail
from pyetcd.state.apply.result import ApplyResult

if TYPE_CHECKING:
    from pyetcd.member.member import Member
    from pyetcd.member.proposal import Result
    from pyetcd.transport.http2.call_interface import Call


def send_result(member: Member, call: Call, result: Result) -> None:
    """Send ``result`` to the client. ``result`` is either the outcome of applying a log entry or an error."""
    if isinstance(result, ApplyResult):
        call.reply(member.header(result.revision) + result.body)
    else:
        fail(call, result)
