"""What a member has asked of the leader, and may never hear of again: proposals and reads."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

LOST_AFTER: Final = 1000
"""Ticks after which nothing is expected any more; proposals were given up by those who made them long before."""
ASK_AGAIN_AFTER: Final = 5
"""Ticks that the answer to a read may take, as in etcd."""

MOST_STRAY: Final = 64 << 20
"""Bytes of other members' proposals that may wait for a leader."""


class Requests:
    """The request of each proposal, found again by the bytes of its entry.

    Who leads decides where an entry goes, so its index is not known before it comes back; its bytes have an id in them.
    """

    __slots__ = ("_doubtful", "_now", "_requests", "_term")

    def __init__(self) -> None:
        self._now = self._term = 0
        self._doubtful: set[bytes] = set()  # passed on to the leader of _term, whose process has ended
        self._requests: dict[bytes, tuple[int, object]] = {}

    def add(self, batch: Iterable[tuple[bytes, object]]) -> None:
        now = self._now
        for data, request in batch:
            self._requests[data] = (now, request)

    def take(self, data: bytes) -> object:
        """Return the request behind an entry and forget it; None for an entry of another member."""
        return self._requests.pop(data, (0, None))[1] if self._requests else None

    def take_back(self, data: bytes) -> object:
        """Return and forget the request of a proposal that never got to the leader, and will be made anew."""
        self._doubtful.discard(data)
        return self.take(data)

    def doubt(self, term: int) -> None:
        """Mark all requests as possibly lost: the process of this term's leader has ended."""
        self._doubtful, self._term = set(self._requests), term

    def lost(self, term: int) -> list[object]:
        """Return the requests lost with a leader: behind a committed entry of a later ``term`` no older one follows."""
        if term <= self._term:
            return []
        doubtful, self._doubtful = self._doubtful, set()
        return [request for data in doubtful if (request := self.take(data)) is not None]

    def tick(self) -> None:
        """Count a tick, and forget requests that must have got lost."""
        self._now += 1
        for data, (since, _) in list(self._requests.items()):
            if since > self._now - LOST_AFTER:
                break
            del self._requests[data]


class SharedReads:
    """Reads by question, of which one is on its way at a time, as in etcd: what comes meanwhile shares the next one.

    ``run`` tells the questions of this run from those of other members and earlier runs, whose answers may be too old.
    """

    __slots__ = ("_asked", "_new", "_now", "_number", "_open", "_run")

    def __init__(self, run: int) -> None:
        self._run = run.to_bytes(8, "big")
        self._number = 0
        self._now = 0
        self._new: list[object] = []
        self._asked: dict[bytes, tuple[int, list[object]]] = {}
        self._open = 0, b""  # the last question, and the term whose leader it went to

    def add(self, context: object) -> None:
        self._new.append(context)

    def __bool__(self) -> bool:
        """Tell whether any read has not been asked for yet."""
        return bool(self._new)

    def ask(self, term: int) -> bytes | None:
        """Return the question for the new reads; None while the leader of ``term`` has not answered the last one."""
        if self._open[0] == term and self._open[1] in self._asked:
            return None
        self._number += 1
        question = self._run + self._number.to_bytes(8, "big")
        self._asked[question] = (self._now, self._new)
        self._open = term, question
        self._new = []
        return question

    @property
    def last_question(self) -> int:
        """Both parts of the newest question as one number."""
        question = self._open[1]
        return (int.from_bytes(question[:8]) + int.from_bytes(question[8:])) % (1 << 64)

    def answered(self, question: bytes) -> list[object]:
        """Return the reads behind a question; none for a second answer, or one to an earlier run."""
        return self._asked.pop(question, (0, []))[1]

    def tick(self) -> Iterator[bytes]:
        """Yield the questions that have to be asked again."""
        self._now += 1
        for question, (since, _) in list(self._asked.items()):
            waited = self._now - since
            if waited > LOST_AFTER:
                del self._asked[question]
            elif waited % ASK_AGAIN_AFTER == 0:
                yield question


class ProposalsPassedOn:
    """Proposals that other members have passed on to this one as their leader; they wait for one that can take them.

    Raft would drop them in between, and their clients hear of a time-out although another member leads long since.
    """

    __slots__ = ("_size", "_waiting")

    def __init__(self) -> None:
        self._size = 0
        self._waiting: list[bytes] = []

    def add(self, message: bytes) -> None:
        """Keep a raftpb.Message, unless too many bytes wait already."""
        if self._size + len(message) <= MOST_STRAY:
            self._size += len(message)
            self._waiting.append(message)

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def take(self) -> list[bytes]:
        """Return and forget all messages, which are to be tried again."""
        taken, self._waiting, self._size = self._waiting, [], 0
        return taken
