"""Incrementally applied requests match the reference model, and concurrent reads see the previous state."""

from __future__ import annotations

from typing import Any

from hypothesis import settings
from hypothesis.stateful import invariant

from pyetcd.errors import EtcdError
from pyetcd.state.apply.result import ApplyResult, LargeApplyResult, SlicedWork
from pyetcd.state.mvcc.range_types import Query
from tests.examples import examples
from tests.model import Event, Range
from tests.state.apply.model_comparison import ModelComparison
from tests.state.mvcc.helpers import answer, event, query, written_event
from tests.state.small_slices import ONE_KEY_AT_A_TIME, STORE_SIZES, small_slices

EVERYTHING = Range(b"\0", b"\0")


class SlicedTwins(ModelComparison):
    """Compares the state machine with the model while every eligible request is applied one key at a time."""

    def __init__(self) -> None:
        self.small = small_slices(STORE_SIZES, ONE_KEY_AT_A_TIME)
        self.small.__enter__()
        self.heard: list[Event] = []
        super().__init__()

    def teardown(self) -> None:
        self.small.__exit__(None, None, None)

    def applied(self, field: str, message: Any) -> Any:
        outcome = super().applied(field, message)
        if type(outcome) is not SlicedWork:
            return outcome
        result: Any = None
        try:
            for result in outcome.steps:
                if result is None:
                    self.read_the_state_before()
        except EtcdError as error:
            return error
        self.heard = [written_event(self.machine.store, change) for change in result.changes]
        if isinstance(result, LargeApplyResult):  # the response is assembled after the watchers have been notified
            result = ApplyResult(result.revision, result.body + self.joined(result), result.changes)
        for rest in outcome.cleanup:
            for _ in rest:
                pass
        result.changes = [None] * len(self.heard)  # the original changes have been released
        return result

    @invariant()
    def watchers_hear_the_same(self) -> None:
        heard, self.heard = self.heard, []
        if heard:
            assert heard == self.model.events[self.model.revision]

    def joined(self, result: LargeApplyResult) -> bytes:
        body = b"".join(result.pieces)
        assert len(body) == result.size
        return body

    def read_the_state_before(self) -> None:
        """Compare reads with the model, which has not applied the request yet."""
        store, model = self.machine.store, self.model
        assert store.revision == model.revision
        oldest = max(model.compacted, 1)
        for revision in {0, oldest, model.revision}:
            wanted = Range(b"\0", b"\0", revision=revision)
            assert answer(store.range(query(wanted))) == model.range(wanted)
        found = store.changes(oldest, store.revision + 1, 99)
        assert [(main, [event(change) for change in each]) for main, each in found] == model.changes(
            oldest, model.revision + 1
        )
        assert store.get(b"a") == next(iter(store.range(Query(b"a")).kvs.entries()), None)


SlicedTwins.TestCase.settings = settings(max_examples=examples(40), stateful_step_count=20, deadline=None)
TestSlicedTwins = SlicedTwins.TestCase
