"""A small read that shows whether a member responds, and whether it responds to an auth token."""

from __future__ import annotations

from pyetcd.pb import rpc_pb2 as rpc

from .failures import NO_RESPONSE, TOKEN_EXPIRED
from .rpc_methods import RANGE
from .transport import CANCELLED, DEADLINE_EXCEEDED, CallFailed, NotSent, Target, Transport

PROBE_TIMEOUT = 5.0  # timeout in seconds for probing a member
ANY_KEY = rpc.RangeRequest(key=b"\0", limit=1, keys_only=True).SerializeToString()
HANG_SECONDS = 0.5
HANG_FACTOR = 4  # A hanging token takes at least this many times as long as a request without a token.


async def token_hangs(transport: Transport, endpoint: str, token: str, has_responded: bool) -> bool:
    """Return whether ``endpoint`` leaves a probe with ``token`` unanswered, between two prompt responses without it.

    ``has_responded`` says that the caller already has the first of those responses.

    Raises NotSent if the member does not respond at all, which says nothing about the token.
    """

    async def response_time(token: str, timeout: float) -> float:
        began = transport.now()
        try:
            await transport.call(Target(endpoint, token, timeout, background=True), RANGE.path, ANY_KEY)
        except CallFailed as failure:
            if token and failure.text == TOKEN_EXPIRED:  # etcd can also end its wait for a token in this way.
                raise NotSent(DEADLINE_EXCEEDED, failure.text) from None
            if failure.code in NO_RESPONSE:
                raise NotSent(failure.code, failure.text) from None
        return transport.now() - began

    if not has_responded:
        await response_time("", PROBE_TIMEOUT)
    seconds = HANG_SECONDS
    while True:
        try:
            await response_time(token, seconds)
        except NotSent as failure:
            if failure.code not in (CANCELLED, DEADLINE_EXCEEDED):
                raise
        else:
            return False
        needed = HANG_FACTOR * await response_time("", PROBE_TIMEOUT)
        if needed <= seconds:
            return True
        seconds = max(needed, 2 * seconds)
