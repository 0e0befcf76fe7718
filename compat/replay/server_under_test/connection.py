"""Send recorded requests to the server under test, authenticated as the users who originally sent them."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from typing import Any, NamedTuple

from pyetcd.conformance.case_format.case import Status
from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import Origin

from ...traffic_analysis.decoded_call import decode_response
from ..comparison import EXTRA_TTL, OK, display_text
from ..infer_cluster_state import NO_SPACE, STALE_TOKEN
from ..replay_state import ReplayStopped
from .calls import ReplayConnection, ReplayedCall
from .own_storage import MAX_INITIAL_REVISION, Translation
from .process import CandidateProcess

RESPONSE_SECONDS = 60.0
ROOT = "root"


class Outcome(NamedTuple):
    """The result of a request to the server under test. ``response`` is None if the request failed."""

    status: Status
    response: Any


def user_of(origin: Origin) -> str:
    """Return the user name to use when replaying a recorded request, or "" for an anonymous request.

    If an auth token was issued before the recording started, the token's user is unknown. A request with such a token
    is replayed as root.
    """
    return origin.user or (ROOT if origin.credential == "token" else "")


class Candidate:
    """A connection to the server under test. Methods raise ReplayStopped if the server exits or stops responding."""

    def __init__(self, process: CandidateProcess, has_auth: bool) -> None:
        self.has_auth = has_auth
        self.translation: Translation | None = None
        self.is_quota_uncertain = False
        self.last_failure = ""  # of a request that does not come from the recording
        self.password = process.password
        self._process = process
        self.changed_passwords: dict[str, str] = {}
        self._connections: list[ReplayConnection] = []
        self._tokens: dict[str, str] = {}

    def close(self) -> None:
        for connection in self._connections:
            connection.close()

    def receive_pending(self) -> None:
        """Pass the responses that have already arrived to their calls."""
        for connection in self._connections:
            connection.receive_pending()

    def password_of(self, user: str) -> str:
        return self.changed_passwords.get(user, self.password)

    def uses_replay_data_dir(self) -> bool:
        """Return whether the connected server uses the data directory created for this traffic replay.

        This check keeps the replay from writing to any other server.
        """
        response = self.send_as_root("KV.Range", rpc.RangeRequest(key=b"\0", count_only=True))
        return response is not None and response.header.cluster_id == self._process.cluster_id

    def adopt_own_storage(self) -> bool:
        """Accept a server that has created a new store in its own format. Return False for any other server."""
        if self.revision() <= MAX_INITIAL_REVISION and self._process.has_own_storage():
            self.close()  # The server has restarted.
            self._connections.clear()
            self.translation = Translation(self.revision() - 1)
        return self.translation is not None

    def send(self, name: str, request: bytes, user: str) -> Outcome:
        """Send a request to the server under test, authenticated as ``user``.

        If ``user`` is empty or cannot log in, the request is sent without an auth token.
        """
        if self.translation is None:
            return self._send_as(name, request, user)
        message: Any = RPCS[name].request.FromString(request)
        lease = message.ID if name == "Lease.LeaseGrant" else 0
        self.translation.to_server(message)
        outcome = self._send_as(name, message.SerializeToString(), user)
        if outcome.response is not None:
            if lease and message.TTL >= EXTRA_TTL:  # The replay has chosen this ID, so the server may ignore it.
                self.translation.add_lease(lease, outcome.response.ID)
            self.translation.to_recording(outcome.response)
        return outcome

    def _send_as(self, name: str, request: bytes, user: str) -> Outcome:
        outcome = self._send(name, request, self._token(user))
        if outcome.response is None and any(text in (outcome.status.text or "") for text in STALE_TOKEN):
            self._tokens.clear()
            outcome = self._send(name, request, self._token(user))
        if self.is_quota_uncertain and NO_SPACE in (outcome.status.text or ""):
            raise ReplayStopped(
                "the server under test reached its quota. The recorded server also reached its quota or was "
                "defragmented, so the database sizes cannot be compared. Replay with a larger --quota-backend-bytes"
            )
        return outcome

    def send_as_root(self, name: str, request: Any) -> Any:
        """Send a request as the root user, and return the response, or None if the request fails.

        The replay tool uses this method for requests that do not come from the recording.
        """
        status, response = self.send(name, request.SerializeToString(), ROOT)
        if response is None:
            self.last_failure = f"{name} failed with {display_text(status.text or status.code)}"
        return response

    def revision(self) -> int:
        outcome = self.send("KV.Range", rpc.RangeRequest(key=b"\0", count_only=True).SerializeToString(), ROOT)
        if outcome.response is None:
            raise ReplayStopped(
                f"the server under test did not report its revision: {display_text(str(outcome.status.text))}"
            )
        return int(outcome.response.header.revision)

    def open_watch(self, user: str) -> tuple[ReplayedCall, str]:
        """Open a watch stream as ``user``, and return the stream with its auth token."""
        token = self._token(user)
        return self._open("Watch.Watch", token), token

    def is_token_current(self, user: str, token: str) -> bool:
        """Return whether ``token`` has not expired, and no change to users or roles has followed its login."""
        self.send("KV.Range", rpc.RangeRequest(key=b"\0", count_only=True).SerializeToString(), user)
        return token == self._token(user)

    def can_act_as(self, user: str) -> bool:
        return not (self.has_auth and user) or bool(self._token(user))

    def note_auth_change(self, name: str) -> None:
        """Discard the cached auth tokens, and update ``has_auth`` if authentication was enabled or disabled.

        ``name`` is the Auth RPC that has just succeeded, such as ``Auth.AuthEnable``.
        """
        self.has_auth = {"Auth.AuthEnable": True, "Auth.AuthDisable": False}.get(name, self.has_auth)
        self._tokens.clear()

    def check_running(self, seconds: float = 0) -> None:
        """Raise ReplayStopped if the server under test has exited, or exits within ``seconds``."""
        assert self._process.process is not None
        with suppress(subprocess.TimeoutExpired):
            raise ReplayStopped(f"the server under test exited with status {self._process.process.wait(seconds)}")

    def _token(self, user: str) -> str:
        if not (self.has_auth and user):
            return ""
        if user not in self._tokens:
            login = rpc.AuthenticateRequest(name=user, password=self.password_of(user)).SerializeToString()
            response = self._send("Auth.Authenticate", login, "").response
            self._tokens[user] = "" if response is None else response.token
        return self._tokens[user]

    def _open(self, name: str, token: str) -> ReplayedCall:
        for connection in self._connections:
            if connection.has_free_stream() and not connection.is_ending:
                return connection.start(RPCS[name].path, token)
        try:  # A server can limit the number of streams on one connection.
            self._connections.append(ReplayConnection(self._process.address))
        except OSError as error:
            self.check_running(1.0)
            raise ReplayStopped(f"the server under test did not accept a connection: {error}") from None
        return self._connections[-1].start(RPCS[name].path, token)

    def _send(self, name: str, request: bytes, token: str) -> Outcome:
        call = self._open(name, token)
        call.send(request, is_last=True)
        bodies = list(iter(lambda: call.next(RESPONSE_SECONDS), None))
        status = call.status or Status("DeadlineExceeded")
        if status.code in ("Unavailable", "DeadlineExceeded") or status.text is None:
            self.check_running(1.0)
            raise ReplayStopped(
                f"the server under test did not respond to {name}: {display_text(status.text or status.code)}"
            )
        response = decode_response(name, b"".join(filter(None, bodies))) if status == OK else None
        if status == OK and response is None:
            status = Status("Internal", "the response is not a valid protobuf message")
        return Outcome(status, response)
