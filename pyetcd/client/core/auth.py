"""Obtain one auth token for all requests of a client, and replace the token when it expires."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .argument_validation import validate_text
from .failures import KNOWN, NO_RESPONSE
from .probe import token_hangs
from .rpc_methods import AUTHENTICATE
from .transport import DEADLINE_EXCEEDED, CallFailed, NotSent, Target, Transport

MIN_LOGIN_TIMEOUT = 60.0
"""etcd also completes abandoned logins. Repeating a slow login would keep a restarted server overloaded."""
SECOND_LOGIN_SECONDS = 20.0
"""After this time, one more login may run beside the first, which a proxy may have sent to a frozen member."""


@dataclass(frozen=True, slots=True)
class Login:
    """A user name and password."""

    user: str
    password: str


def build_credentials(user: str | None, password: str | None) -> Login | None:
    """Return a Login for ``user`` and ``password``, or None if ``user`` is empty or None.

    Raises TypeError if an argument is neither str nor bytes, and ValueError if an argument is not valid UTF-8.
    """
    return Login(validate_text(user, "user"), validate_text(password or "", "password")) if user else None


def can_hang(token: str | None) -> bool:
    """Return whether ``token`` ends with a Raft index. etcd waits for that index even if another cluster issued it."""
    return (token or "").partition(".")[2].isdecimal()


class AuthTokenCache:
    """Provides the auth token for requests. The token is "" if no authentication is needed.

    Authentication costs the server about 50 ms of CPU time, so concurrent requests share one attempt. If the attempt
    fails, all of those requests fail, and the next request tries again. An attempt outlasts the requests that wait for
    it. Its limit is ``timeout`` or MIN_LOGIN_TIMEOUT, whichever is longer.
    """

    def __init__(self, transport: Transport, login: Login | None, timeout: float) -> None:
        self._transport, self._login, self._timeout = transport, login, max(timeout, MIN_LOGIN_TIMEOUT)
        self._token: str | None = None
        self._suspect: str | None = None
        self._responsive_endpoint: str | None = None
        self._login_began: dict[str, float] = {}  # by endpoint, for the logins in flight

    def cached(self, rejected_token: str | None) -> str | None:
        """Return the token for the next request, or None if there is no usable token."""
        if self._login is None:
            return ""
        return None if self._token in (rejected_token, self._suspect) else self._token

    async def token(self, endpoint: str, seconds: float, rejected_token: str | None, background: bool) -> str:
        """Return the cached auth token. If there is no usable token, first authenticate at ``endpoint``.

        If the server has just rejected a token, pass it as ``rejected_token``, so that the cached copy is not reused.

        Raises CallFailed if the server rejects the authentication request. Raises NotSent, a subclass of CallFailed, if
        the server is unreachable or does not respond within ``seconds``.
        """
        if (token := self.cached(rejected_token)) is not None:
            return token
        assert self._login is not None
        work = partial(self._log_in, self._login, Target(endpoint, "", self._timeout, background), rejected_token)
        now = self._transport.now()
        is_overdue = now > self._login_began.get(endpoint, now) + SECOND_LOGIN_SECONDS
        try:
            return await self._transport.run_shared(("login", endpoint, is_overdue), work, seconds)
        except TimeoutError:
            raise NotSent(
                DEADLINE_EXCEEDED, f"{endpoint} did not respond to the authentication request within {seconds:.3g} s"
            ) from None

    def suspect(self, token: str | None) -> None:
        """Test ``token`` before its next use, because a request has timed out, and may have reached another cluster."""
        if self._token == token:
            self._suspect, self._responsive_endpoint = token, None

    def record_probe_response(self, endpoint: str) -> None:
        """Note that ``endpoint`` has responded without a token, which saves the next token test a round trip."""
        self._responsive_endpoint = endpoint

    async def _log_in(self, login: Login, target: Target, rejected_token: str | None) -> str:
        token = self._token
        if token and token == self._suspect != rejected_token:
            has_responded, self._responsive_endpoint = self._responsive_endpoint == target.endpoint, None
            if await token_hangs(self._transport, target.endpoint, token, has_responded) and self._token == token:
                self._token = None
            token, self._suspect = self._token, None
        if token is None or token == rejected_token:  # otherwise a concurrent attempt has just replaced the token
            token = self._token = await self._authenticate(login, target)
        return token

    async def _authenticate(self, login: Login, target: Target) -> str:
        request = rpc.AuthenticateRequest(name=login.user, password=login.password).SerializeToString()
        self._login_began.setdefault(target.endpoint, self._transport.now())
        try:
            return AUTHENTICATE.parse(await self._transport.call(target, AUTHENTICATE.path, request)).token
        except CallFailed as failure:
            if KNOWN.get(failure.text) is errors.AuthNotEnabled:
                return ""
            if failure.code in NO_RESPONSE:  # the user's own request has not been sent yet
                raise NotSent(failure.code, failure.text) from None
            raise
        finally:
            self._login_began.pop(target.endpoint, None)
