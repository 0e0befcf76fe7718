"""Send recorded requests to the server under test, authenticated as the users who originally sent them."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from typing import Any, NamedTuple

from pyetcd.conformance.case_format.case import Status
from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.conformance.wire.client import Call, call_unary, close_channel, connect
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import Origin

from ...traffic_analysis.decoded_call import decode_response
from ..comparison import OK, display_text
from ..infer_cluster_state import STALE_TOKEN
from ..replay_state import ReplayStopped
from .process import CandidateProcess

RESPONSE_SECONDS = 60.0
ROOT = "root"
Metadata = list[tuple[str, str | bytes]]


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
        self.password = process.password
        self._process = process
        self._channel = connect(process.endpoint)
        self._tokens: dict[str, str] = {}

    def close(self) -> None:
        close_channel(self._channel)

    def uses_replay_data_dir(self) -> bool:
        """Return whether the connected server uses the data directory created for this traffic replay.

        This check keeps the replay from writing to any other server.
        """
        response = self.send_as_root("KV.Range", rpc.RangeRequest(key=b"\0", count_only=True))
        return response is not None and response.header.cluster_id == self._process.cluster_id

    def send(self, name: str, request: bytes, user: str) -> Outcome:
        """Send a request to the server under test, authenticated as ``user``.

        If ``user`` is empty or cannot log in, the request is sent without an auth token.
        """
        outcome = self._send(name, request, self._metadata(user))
        if outcome.response is None and any(text in (outcome.status.text or "") for text in STALE_TOKEN):
            self._tokens.clear()
            outcome = self._send(name, request, self._metadata(user))
        return outcome

    def send_as_root(self, name: str, request: Any) -> Any:
        """Send a request as the root user, and return the response, or None if the request fails.

        The replay tool uses this method for requests that do not come from the recording.
        """
        return self.send(name, request.SerializeToString(), ROOT).response

    def revision(self) -> int:
        outcome = self.send("KV.Range", rpc.RangeRequest(key=b"\0", count_only=True).SerializeToString(), ROOT)
        if outcome.response is None:
            raise ReplayStopped(
                f"the server under test did not report its revision: {display_text(str(outcome.status.text))}"
            )
        return int(outcome.response.header.revision)

    def open_watch(self, user: str) -> Call:
        return Call(self._channel, RPCS["Watch.Watch"], None, self._metadata(user), None, False)

    def can_act_as(self, user: str) -> bool:
        return not (self.has_auth and user) or bool(self._metadata(user))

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

    def _metadata(self, user: str) -> Metadata:
        if not (self.has_auth and user):
            return []
        if user not in self._tokens:
            login = rpc.AuthenticateRequest(name=user, password=self.password).SerializeToString()
            response = self._send("Auth.Authenticate", login, []).response
            self._tokens[user] = "" if response is None else response.token
        return [("token", self._tokens[user])] if self._tokens[user] else []

    def _send(self, name: str, request: bytes, metadata: Metadata) -> Outcome:
        if name == "KV.RangeStream":
            call = Call(self._channel, RPCS[name], request, metadata, RESPONSE_SECONDS, False)
            bodies = list(iter(lambda: call.next(2 * RESPONSE_SECONDS), None))
            status = call.status or Status("DeadlineExceeded")
        else:  # On the wire, a LeaseKeepAlive stream with one request is the same as a unary call.
            bodies, status = call_unary(self._channel, RPCS[name], request, metadata, RESPONSE_SECONDS)
        if status.code in ("Unavailable", "DeadlineExceeded") or status.text is None:
            self.check_running(1.0)
            raise ReplayStopped(
                f"the server under test did not respond to {name}: {display_text(status.text or status.code)}"
            )
        response = decode_response(name, b"".join(filter(None, bodies))) if status == OK else None
        if status == OK and response is None:
            status = Status("Internal", "the response is not a valid protobuf message")
        return Outcome(status, response)
