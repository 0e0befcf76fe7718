"""An archive restores the exact past state for any history of the cluster and of the backup process."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyetcd.backup.archive import Archive
from pyetcd.backup.errors import NotArchived
from pyetcd.backup.restore_point import past
from pyetcd.backup.time_to_revision import SURE_MILLISECONDS, revision_at

from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.server.datadir.state_at_revision import PastState
from pyetcd.state.mvcc.backend import Bucket
from tests.backup.recorded import Recording, Source, State
from tests.examples import examples

KEYS = st.sampled_from([b"a", b"b", b"c"])
WRITES = st.lists(st.tuples(KEYS, st.none() | st.binary(max_size=3)), min_size=1, max_size=4)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("write"), WRITES),
        st.tuples(st.just("pass"), st.sampled_from([1, 400, 1000, 2 * SURE_MILLISECONDS])),
        st.tuples(st.sampled_from(["hear", "ask", "cut", "base", "compact", "lose"]), st.none()),
    ),
    max_size=40,
)


def replay(steps: list[tuple[str, object]], folder: Path) -> tuple[Source, Recording, set[int]]:
    """Run the steps. Return the source, its backup, and the revisions that were compacted before they arrived."""
    source, lost = Source(), set[int]()
    source.write([(b"a", b"first")])
    recording = Recording(source, folder)
    for step, argument in steps:
        if step == "write":
            source.write(argument)  # type: ignore[arg-type]
        elif step == "pass":
            source.now += argument  # type: ignore[operator]
        elif step == "compact":
            recording.compacted = recording.draft.last
        elif step == "lose":
            if source.revision > recording.draft.last + 1:
                lost.update(range(recording.draft.last + 1, source.revision))
                recording.lose(source.revision)
        else:
            {"hear": recording.hear, "ask": recording.ask, "cut": recording.write, "base": recording.base}[step]()
    recording.hear()
    source.now += 1
    recording.ask()
    recording.write()
    return source, recording, lost


def restored(archive: Archive, revision: int, moment: int = 0) -> State:
    """Restore a revision from the archive, and return the keys that exist in it."""
    with past(archive, archive.timeline.way_to(revision, moment=moment)) as found:
        state = PastState(found.base, found.changes, found.revision, found.compacted)
        living: State = {}
        for row, body in state.rows(Bucket.KEY):
            kv = KeyValue.FromString(body)
            living.pop(kv.key, None)
            if len(row) == 17:
                living[kv.key] = kv
        return living


@settings(max_examples=examples(40))
@given(steps=STEPS)
def test_every_revision_is_given_back_as_it_was_or_refused_because_it_was_lost(steps: list[tuple[str, object]]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        source, recording, lost = replay(steps, Path(folder, "archive"))
        archive = Archive(recording.storage)
        lost = {
            each for each in lost if not any(base.oldest <= each <= base.revision for base in archive.timeline.bases)
        }
        for revision in range(2, source.revision + 1):
            if revision in lost:
                with pytest.raises(NotArchived):
                    archive.timeline.way_to(revision)
            else:
                assert restored(archive, revision) == source.states[revision]
        told = {each for gap in archive.timeline.gaps() for each in range(gap.first, gap.last + 1)}
        assert told == lost


@settings(max_examples=examples(60))
@given(steps=STEPS, data=st.data())
def test_a_moment_is_given_back_as_it_was_or_refused(steps: list[tuple[str, object]], data: st.DataObject) -> None:
    with tempfile.TemporaryDirectory() as folder:
        source, recording, lost = replay(steps, Path(folder, "archive"))
        archive = Archive(recording.storage)
        moment = data.draw(st.integers(source.times[0], source.now))
        try:
            found = revision_at(archive, moment).revision
        except NotArchived as refusal:
            assert lost or archive.timeline.gaps()
            for known in refusal.nearest:
                if archive.timeline.changes[0].since <= known <= archive.timeline.until:
                    archive.timeline.way_to(*revision_at(archive, known))
            return
        # Accept any revision that was current at that time or within the tolerance for arrival times.
        near = [
            revision
            for revision, since in enumerate(source.times)
            if since <= moment and moment - SURE_MILLISECONDS <= (*source.times, source.now)[revision + 1]
        ]
        assert found in near
