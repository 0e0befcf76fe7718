"""The guarantees that a hunt looks at."""

from __future__ import annotations

from typing import NamedTuple

DURABLE, CONSISTENT, LINEARIZABLE, RELIABLE, STARTS = "durable", "consistent", "linearizable", "reliable", "starts"
MEANINGS = {
    DURABLE: "what was acknowledged is there after a crash",
    CONSISTENT: "all members have the same revisions and contents",
    LINEARIZABLE: "each call takes effect once, between its start and its answer",
    "log": "each change follows from the one before",
    STARTS: "a member keeps running, and serves again when a fault is over",
    "ordered": "a watch never goes back in time",
    "unique": "a watch tells no event twice",
    "atomic": "a watch tells a revision whole",
    RELIABLE: "a watch leaves no event out, and invents none",
    "resumable": "a watch that is taken up again leaves no event out",
    "bookmarkable": "progress is announced, and only after the events up to it",
    "filtered": "a watch tells only what was asked for",
    "prev_kv": "an event carries the pair that it replaced",
    "is_create": "an event shows whether it created its key",
}


class Broken(NamedTuple):
    """A guarantee that was not kept, and how that showed."""

    guarantee: str
    sentence: str


class Violated(Exception):
    """A guarantee is found broken before the round is over."""

    def __init__(self, guarantee: str, sentence: str) -> None:
        super().__init__(sentence)
        self.broken = Broken(guarantee, sentence)
