"""Send requests to a cluster with several endpoints. Handles endpoint selection, authentication and retries."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, TypeVar

from pyetcd import errors

from .auth import AuthTokenCache, Login, can_hang
from .backoff import Outage
from .failures import NO_RESPONSE, ClientClosed, RetryAction, classify_failure, may_have_been_applied, to_client_error
from .key_codec import KeyCodec
from .probe import ANY_KEY, PROBE_TIMEOUT
from .rpc_methods import KEEP_ALIVE, RANGE, Message, Method
from .transport import CANCELLED, DEADLINE_EXCEEDED, CallFailed, NotSent, Target, Transport, WatchResponses
from .unacquired_lock_warning import UnusedLocks

A = TypeVar("A")
PAUSE = 0.1  # minimum time for one attempt, in seconds
GRACE_SECONDS = 2.0  # time for the requests of a call whose timeout is too short for a round trip


class Session:
    """Sends requests, with failover between members and renewal of expired auth tokens.

    Args:
        timeout: The maximum number of seconds for each request, including all retries.
        caller: A function that returns the ID of the current thread or task. The session uses the ID to warn about
            locks that were created but never acquired.
    """

    def __init__(
        self,
        transport: Transport,
        endpoints: Sequence[str],
        login: Login | None,
        timeout: float,
        caller: Callable[[], int] = lambda: 0,
    ) -> None:
        self.transport = transport
        self.endpoints = list(endpoints)
        self.timeout = timeout
        self.has_credentials = login is not None
        self.unused_locks = UnusedLocks(transport.now, caller)
        self.pending_revocations: list[int] = []  # lease IDs; see ``revoke_in_background``
        self._tokens = AuthTokenCache(transport, login, timeout)
        self._current = 0
        self._proxies: set[str] = set()  # the endpoints that cancel a half-closed stream
        self._outage = Outage(transport, self._probe_members)
        self._last_problem = ""  # why the latest request or probe has left an endpoint
        self._process = os.getpid()

    @property
    def endpoint(self) -> str:
        """The endpoint in use."""
        return self.endpoints[self._current]

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the process that owns the connections."""
        return os.getpid() != self._process

    def check_not_forked(self) -> None:
        """Raise ClientClosed in a forked child, where the client receives no responses and renews no leases."""
        if self.is_inherited:
            raise ClientClosed(
                "a forked child process cannot use the client of its parent. To get a working client, make another "
                "one after the fork"
            )

    async def call(
        self,
        method: Method[A],
        request: Message,
        *,
        idempotent: bool = False,
        timeout: float | None = None,
        wait_for_ready: bool = False,
        background: bool = False,
    ) -> A:
        """Send a unary request and return the response.

        Args:
            method: The RPC to call.
            request: The message to send.
            idempotent: If true, treat the request as safe to retry even if it is a write.
            timeout: A timeout in seconds that overrides the client's timeout.
            wait_for_ready: If true and all members are unavailable, pause the retries until a member responds again.
            background: Whether the client sends the request on its own, and not for a call of the program.

        Raises:
            OutcomeUnknown: If a write was sent and no response arrived.
            Unavailable: If no member served the request before the timeout.
            EtcdError: If the server rejects the request.
        """
        body = request.SerializeToString()

        def attempt(target: Target) -> Awaitable[bytes]:
            if method.path == KEEP_ALIVE.path:
                return self._renew(target, body)
            return self.transport.call(target, method.path, body)

        deadline = self.transport.now() + (self.timeout if timeout is None else timeout)
        writes = not method.idempotent
        return method.parse(
            await self._send_with_retries(
                attempt, idempotent or not writes, deadline, writes, wait_for_ready, background
            )
        )

    async def _renew(self, target: Target, body: bytes) -> bytes:
        """Send one message on a keepalive stream, and return the response.

        A unary call is cheapest, but it closes the sending side, and ``etcd grpc-proxy`` then cancels the stream.
        """
        if target.endpoint not in self._proxies:
            try:
                return await self.transport.call(target, KEEP_ALIVE.path, body)
            except CallFailed as failure:
                if failure.text != "context canceled":
                    raise
                self._proxies.add(target.endpoint)
        stream = self.transport.open_duplex(target, KEEP_ALIVE.path)
        try:
            stream.send(body)
            return await stream.read()
        finally:
            stream.cancel()

    async def open(
        self, method: Method[A], request: Message, accept: Callable[[A], None], *, background: bool = False
    ) -> WatchResponses:
        """Open a streaming RPC and return the stream.

        Args:
            method: The RPC to call.
            request: The first message to send.
            accept: A callback that checks the stream's first response. The callback rejects the response by raising
                CallFailed. If that failure is retryable, this method opens a new stream.
            background: Whether the client sends the request on its own, and not for a call of the program.

        Raises:
            Unavailable: If the client's timeout passes before any member sends a first response.
            EtcdError: If the server rejects the request.
        """
        body = request.SerializeToString()

        async def attempt(target: Target) -> WatchResponses:
            stream = await self.transport.open(target, method.path, body)
            try:
                accept(method.parse(await stream.read()))
            except BaseException:
                stream.cancel()
                raise
            return stream

        deadline = self.transport.now() + self.timeout
        return await self._send_with_retries(attempt, True, deadline, wait_for_ready=True, background=background)

    # -- attempts ---------------------------------------------------------------------------------------------------

    async def _send_with_retries(
        self,
        attempt: Callable[[Target], Awaitable[A]],
        idempotent: bool,
        deadline: float,
        writes: bool = False,
        wait_for_ready: bool = False,
        background: bool = False,
    ) -> A:
        """Send one request with retries and failover, and return the first successful result.

        Args:
            attempt: A function that sends the request once.
            idempotent: Whether the request is safe to send again after it may have reached a server.
            deadline: The deadline for all attempts.
            writes: Whether the request modifies data.
            wait_for_ready: If true, wait during an outage until a member responds again, and only then retry.
            background: Whether the client sends the request on its own, and not for a call of the program.

        Raises:
            OutcomeUnknown: If a write got no response and may have been applied.
            EtcdError: If a failure is not retryable, or if the deadline is reached.
        """
        self.check_not_forked()
        attempts = rejections = 0
        ambiguous_failure: CallFailed | None = None
        token: str | None = None
        rejected_token: str | None = None
        while True:
            if wait_for_ready and self._outage.is_active:
                await self._wait_for_recovery(deadline)
            endpoint = self.endpoint
            try:
                if (cached := self._tokens.cached(rejected_token)) is not None:
                    token = cached
                else:
                    seconds = self._attempt_timeout(deadline, True)
                    token = await self._tokens.token(endpoint, seconds, rejected_token, background)
                seconds = self._attempt_timeout(deadline, idempotent)
                if background and idempotent and can_hang(token):  # A lease must outlast the attempt and a new login.
                    seconds = min(seconds, max((deadline - self.transport.now()) / 2, PAUSE))
                response = await attempt(Target(endpoint, token, seconds, background))
                self._outage.is_active = False
                return response
            except CallFailed as failure:
                attempts += 1
                if (
                    failure.code in (CANCELLED, DEADLINE_EXCEEDED)
                    and can_hang(token)
                    and not isinstance(failure, NotSent)
                ):
                    self._tokens.suspect(token)
                rejected_token = (
                    token if self._handle_failure(failure, endpoint, idempotent) is RetryAction.LOG_IN else None
                )
                self._outage.is_active |= wait_for_ready and rejected_token is None
                rejections += rejected_token is not None
                if writes and may_have_been_applied(failure):
                    ambiguous_failure = failure
                if self.transport.now() + PAUSE > deadline:
                    if rejected_token is not None and not ambiguous_failure:
                        raise _error_after_rejection(failure, is_persistent=rejections == attempts > 1) from None
                    raise to_client_error(ambiguous_failure or failure, writes) from None
            if attempts > 1 and attempts % len(self.endpoints) == 0:
                await self._outage.wait_for_recovery(deadline - PAUSE / 2)  # leave time for one last attempt

    async def _wait_for_recovery(self, deadline: float) -> None:
        """Wait until an outage is over.

        One background check looks for a usable member on behalf of all waiting requests. Raises Unavailable if no
        member has responded by ``deadline``.
        """
        await self._outage.wait_for_recovery(deadline)
        if self._outage.is_active:
            raise errors.Unavailable(self._last_problem)

    async def _probe_members(self) -> bool:
        """Send a small read to one endpoint after another, and return whether any member is usable.

        The first usable member becomes the current endpoint.
        """
        for _ in self.endpoints:
            endpoint = self.endpoint
            try:
                await self.transport.call(
                    Target(endpoint, "", min(PROBE_TIMEOUT, self.timeout), background=True), RANGE.path, ANY_KEY
                )
            except CallFailed as failure:  # rejecting the unauthenticated probe also counts as a response
                if classify_failure(failure, idempotent=True) is RetryAction.GO_ON:
                    self._fail_over(endpoint, failure)
                    continue
            self._tokens.record_probe_response(endpoint)
            return True
        return False

    def _attempt_timeout(self, deadline: float, idempotent: bool) -> float:
        """Return the timeout in seconds for one attempt to send a request.

        The timeout is normally all the time that remains until ``deadline``. If the request is safe to retry
        (``idempotent``) and there are several endpoints, the timeout is half of that time. The other half is left for a
        retry on another member.
        """
        left = max(deadline - self.transport.now(), PAUSE)
        return left / 2 if idempotent and len(self.endpoints) > 1 else left

    def _handle_failure(self, failure: CallFailed, endpoint: str, idempotent: bool) -> RetryAction:
        """Handle a failed attempt, and return the RetryAction for the next attempt.

        Raises EtcdError if the request is not retried.
        """
        action = classify_failure(failure, idempotent)
        if action is RetryAction.LOG_IN and self.has_credentials:
            return action
        if action is RetryAction.GO_ON or failure.code in NO_RESPONSE:
            self._fail_over(endpoint, failure)
        if action is not RetryAction.GO_ON:
            raise to_client_error(failure, writes=not idempotent) from None
        return action

    def _fail_over(self, endpoint: str, failure: CallFailed) -> None:
        """Switch from the failed ``endpoint`` to the next endpoint, unless another request has already switched."""
        self._last_problem = failure.text
        if self.endpoint == endpoint:
            self._current = (self._current + 1) % len(self.endpoints)


def _error_after_rejection(failure: CallFailed, is_persistent: bool) -> errors.EtcdError:
    """Return the error for a request whose time has run out just after the server rejected its auth token."""
    if is_persistent:  # New tokens do not help, so the caller should not wait for the end of an outage.
        return to_client_error(failure)
    return errors.Unavailable(f"the request timed out before the client could log in again after: {failure.text}")


class Namespace(NamedTuple):
    """The two objects that every key operation needs.

    ``session`` sends the requests, and ``names`` adds the client's prefix to keys.
    """

    session: Session
    names: KeyCodec
