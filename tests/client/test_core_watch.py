"""Resuming a watch, on a fake stream."""

from __future__ import annotations

from collections.abc import Coroutine, Iterable

import pytest

from pyetcd import errors
from pyetcd.client.core.auth import Login
from pyetcd.client.core.key_codec import KeyCodec, Range
from pyetcd.client.core.session import Namespace, Session
from pyetcd.client.core.transport import UNAVAILABLE, CallFailed, Target, Task
from pyetcd.client.core.watching import ResumingWatch
from pyetcd.client.sync.coroutine_runner import run
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from tests.client.conftest import FakeTransportBase, UnstartedTask

DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
CREATED = rpc.WatchResponse(header=rpc.ResponseHeader(revision=7), created=True)


class Streams(FakeTransportBase):
    """A fake transport that sends each new watch the next list of responses, and then drops the connection."""

    def __init__(self, *answers: Iterable[rpc.WatchResponse]) -> None:
        self._streams = list(answers)
        self.starts: list[int] = []
        self.logins = 0

    async def call(self, target: Target, path: str, request: bytes) -> bytes:
        self.logins += 1
        return rpc.AuthenticateResponse(token=f"t{self.logins}").SerializeToString()

    async def open(self, target: Target, path: str, request: bytes) -> Answers:
        self.starts.append(rpc.WatchRequest.FromString(request).create_request.start_revision)
        return Answers(self._streams.pop(0))

    def start(self, work: Coroutine[object, object, None]) -> Task:
        return UnstartedTask(work)

    async def pause(self, seconds: float) -> None: ...

    def now(self) -> float:
        return 0.0


class Answers:
    def __init__(self, answers: Iterable[rpc.WatchResponse]) -> None:
        self._answers = iter(answers)

    async def read(self) -> bytes:
        for answer in self._answers:
            return answer.SerializeToString()
        raise CallFailed(UNAVAILABLE, "cut")

    def cancel(self) -> None: ...


def watching(streams: Streams, after: int | None = None) -> ResumingWatch:
    space = Namespace(Session(streams, ["a"], Login("u", "p"), 5.0), KeyCodec("in/"))
    return ResumingWatch(space, Range(b"in/", b"in0"), after=after)


def events(*revisions: int) -> rpc.WatchResponse:
    pairs = [kv.KeyValue(key=b"in/a", mod_revision=revision, version=1) for revision in revisions]
    return rpc.WatchResponse(header=rpc.ResponseHeader(revision=90), events=[kv.Event(kv=pair) for pair in pairs])


def test_watch_resumes_from_its_last_event_even_if_the_response_header_has_a_later_revision() -> None:
    streams = Streams([CREATED, events(8, 9)], [CREATED, events(20)])
    watch = watching(streams)
    assert [run(watch.next()).revision for _ in range(3)] == [8, 9, 20]  # type: ignore[union-attr]
    assert streams.starts == [0, 10]


def test_watch_that_disconnects_before_its_first_event_misses_no_event() -> None:
    streams = Streams([CREATED], [CREATED, events(8)])
    assert run(watching(streams).next()).revision == 8  # type: ignore[union-attr]
    assert streams.starts == [0, 8]


def test_progress_notification_advances_resume_revision() -> None:
    progress = rpc.WatchResponse(header=rpc.ResponseHeader(revision=50))
    streams = Streams([CREATED, progress], [CREATED, events(60)])
    assert run(watching(streams).next()).revision == 60  # type: ignore[union-attr]
    assert streams.starts == [0, 51]


def test_denied_watch_is_retried_once_with_new_token() -> None:
    refused = rpc.WatchResponse(created=True, canceled=True, watch_id=-1, cancel_reason=DENIED)
    streams = Streams([refused], [CREATED, events(8)])
    assert run(watching(streams).next()).revision == 8  # type: ignore[union-attr]
    assert streams.logins == 2
    with pytest.raises(errors.PermissionDenied, match=r"^etcdserver: permission denied$"):
        run(watching(Streams([refused], [refused])).next())


def test_watch_on_a_compacted_revision_raises_an_error() -> None:
    gone = rpc.WatchResponse(canceled=True, compact_revision=40)
    with pytest.raises(errors.Compacted) as caught:
        run(watching(Streams([CREATED, gone]), after=3).next())
    assert caught.value.revision == 40
