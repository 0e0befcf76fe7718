"""Identifies callers and checks their permissions before a service handles a request (docs/protocol/auth.md).

While authentication is disabled, each check returns immediately after testing one flag.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from hashlib import sha256
from typing import TYPE_CHECKING, Any, Final

from pyetcd.api.rpc.errors import check_or_fail, status
from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.errors import AuthOldRevision, EtcdError, InvalidAuthToken, UserEmpty
from pyetcd.state.auth.caller_identity import ANONYMOUS, Caller
from pyetcd.state.auth.store import ROOT, AuthStore

if TYPE_CHECKING:
    from pyetcd.member.member import Member
    from pyetcd.member.proposal import Done
    from pyetcd.transport.http2.call_interface import Call

TOKEN_HEADERS: Final = (b"token", b"authorization")
"""The headers that can carry an auth token. The first header that is present is used, even if it is empty."""
FROM_GATEWAY: Final = b"grpcgateway-accept"
BEARER: Final = b"Bearer "
_LONGEST_INDEX: Final = 20  # digits

CommonName = Callable[["Call"], "str | None"]


def caller_for_token(token: bytes, auth: AuthStore, *, log_rejection: bool = True) -> Caller:
    """Return the caller to whom ``token`` was issued.

    Raises InvalidAuthToken if the token is unknown, invalid or expired.
    """
    found = auth.tokens.find(token.removeprefix(BEARER), auth.revision)
    if found is None:
        if log_rejection:
            fingerprint = sha256(token.removeprefix(BEARER)).hexdigest()[:12]
            auth.on_event("warn", "invalid auth token", {"token-fingerprint": fingerprint})
        raise InvalidAuthToken
    return found


class Guard:
    """Authenticates and authorizes requests: determines which user sent a request, and checks that user's permissions.

    The optional argument ``common_name`` is a function that returns the common name in a client's verified certificate,
    or None if there is no certificate. The server passes this argument only with --client-cert-auth.
    """

    def __init__(self, member: Member, common_name: CommonName | None = None) -> None:
        self.member = member
        self.auth = member.auth
        self.permits = member.machine.permissions
        self._common_name = common_name

    # -- identity ---------------------------------------------------------------------------------------------------

    def caller(self, call: Call) -> Caller | None:
        """Return the identity of the user who sent the request.

        Return None if authentication is off or the request has no credentials. Raises InvalidAuthToken if the request's
        token is unknown, invalid or expired.
        """
        auth = self.auth
        if not auth.enabled:
            return None
        metadata = call.metadata
        for name in TOKEN_HEADERS:
            token = metadata.get(name)
            if token is not None:
                return caller_for_token(token, auth)
        return self._from_certificate(call)

    def token_may_be_too_new(self, call: Call) -> bool:
        """Return True if the request's auth token may be too new for this member to recognize.

        A member recognizes a token only after it has applied the Raft log entry that creates the token. A token of
        etcd's ``simple`` type ends with a log index from before that entry. For the token ``abc.41``, for example, the
        result is True until this member has applied entry 42.
        """
        metadata = call.metadata
        token = metadata.get(TOKEN_HEADERS[0]) or metadata.get(TOKEN_HEADERS[1]) or b""
        index = token.rpartition(b".")[2]
        return index.isdigit() and len(index) < _LONGEST_INDEX and int(index) >= self.member.applied_index

    def _from_certificate(self, call: Call) -> Caller | None:
        """Identify the caller by the common name in the client's certificate. Return None if there is no common name.

        The result is also None for a request that came through a JSON gateway. The certificate of such a request
        belongs to the gateway, not to the gateway's client.
        """
        if self._common_name is None:
            return None
        name = self._common_name(call)
        if name is None or call.metadata.get(FROM_GATEWAY) is not None:
            return None
        return Caller(name, self.auth.revision)

    def check_authenticated(self, call: Call) -> None:
        """If authentication is enabled, check that the caller is a known user.

        Raises UserEmpty or InvalidAuthToken if the check fails.
        """
        if self.auth.enabled and self.caller(call) is None:
            raise UserEmpty

    def check_root(self, call: Call) -> None:
        """Raise an EtcdError unless the caller has the ``root`` role, or authentication is off."""
        if self.auth.enabled:
            self.auth.check_root(self.caller(call))

    def require_user(self, call: Call) -> bool:
        """Return True if the caller is a known user or authentication is off.

        Otherwise, fail ``call`` and return False.
        """
        return check_or_fail(call, self.check_authenticated, call)

    def require_root(self, call: Call) -> bool:
        """Return True if the caller has the ``root`` role or authentication is off.

        Otherwise, fail ``call`` and return False.
        """
        return check_or_fail(call, self.check_root, call)

    # -- reading ----------------------------------------------------------------------------------------------------

    def authorize_read(self, call: Call, check: Callable[[Caller, Any], None], r: Any) -> Caller:
        """Authorize the read request ``r`` by calling ``check(identity, r)``, and return the client's identity.

        After the read, the service must pass that identity to ``check_auth_revision``, which raises an error if users
        or roles have changed in the meantime.
        """
        caller = self.caller(call) or ANONYMOUS
        check(caller, r)
        return caller

    def check_auth_revision(self, caller: Caller) -> None:
        """Raise AuthOldRevision if users or roles have changed since ``caller`` was authenticated.

        A caller without a token or certificate always passes.
        """
        # Every change to users or roles increments the auth revision. A caller without credentials has revision 0.
        if caller.revision != 0 and caller.revision != self.auth.revision:
            raise AuthOldRevision

    def check_read(self, call: Call, key: bytes, range_end: bytes) -> None:
        """If authentication is enabled, raise an EtcdError unless the caller may read the range [key, range_end)."""
        if self.auth.enabled:
            self.auth.check_read(self.caller(call) or ANONYMOUS, key, range_end)

    def watch_denial_reason(self, call: Call, key: bytes, range_end: bytes) -> str | None:
        """Return why the client may not watch this key range, or None if the client may watch it.

        The text is meant for the ``cancel_reason`` field of a WatchResponse.
        """
        try:
            self.check_read(call, key, range_end)
        except EtcdError as error:
            code, text = status(error)
            return f"rpc error: code = {code.name.title().replace('_', '')} desc = {text}"
        return None

    # -- leases -----------------------------------------------------------------------------------------------------

    def check_renewal(self, call: Call, lease_id: int) -> None:
        """Raise an EtcdError unless the caller is root or may write all keys of the lease."""
        self.permits.lease_keys(self._require_caller(call), lease_id)

    def check_lease_keys_readable(self, call: Call, lease_ids: list[int]) -> None:
        """Raise an EtcdError unless the caller is root or may read all keys of these leases."""
        caller = self._require_caller(call)
        if not self.auth.is_root(caller):
            for lease_id in lease_ids:
                for key in self.member.lessor.keys(lease_id):
                    self.auth.check_read(caller, key)

    def _require_caller(self, call: Call) -> Caller:
        caller = self.caller(call)
        if caller is None:
            raise UserEmpty
        return caller

    # -- writing ----------------------------------------------------------------------------------------------------

    def propose(
        self, call: Call, field: str, request: bytes, message: Any, done: Done, is_cleanup: bool = False
    ) -> None:
        """Propose a request to the Raft log on behalf of the user who sent ``call``.

        This method does not check the user's permissions. The member checks them when it applies the log entry.

        If ``is_cleanup`` is true, the request is proposed even if the client has given up.
        """
        caller = None
        if self.auth.enabled:
            try:
                caller = self.caller(call)
            except EtcdError as error:
                self.member.soon(abort_on_error(call, partial(done, error)))
                return
        if is_cleanup:
            self.member.propose(field, request, message, abort_on_error(call, done), caller)
        else:
            self.member.propose(field, request, message, done, caller, call)

    def propose_as_root(self, field: str, request: bytes, message: Any, done: Done) -> None:
        """Propose a request as the root user.

        The member uses this method for its own requests, such as revoking expired leases.
        """
        caller = Caller(ROOT, self.auth.revision) if self.auth.enabled else None
        self.member.propose(field, request, message, done, caller)
