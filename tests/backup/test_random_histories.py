"""An archive restores the exact past state for any history of the cluster and of the backup process."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyetcd.backup.archive import Archive
from pyetcd.backup.errors import NotRestorable
from pyetcd.backup.gaps import find_gaps
from pyetcd.backup.time_to_revision import MAX_ARRIVAL_DELAY_MILLISECONDS, revision_at

from tests.backup.random_histories import STEPS, replay
from tests.backup.restored_data import restored_keys
from tests.examples import examples


@settings(max_examples=examples(40))
@given(steps=STEPS)
def test_restore_reproduces_the_source_state_at_every_archived_revision(
    steps: list[tuple[str, object]],
) -> None:
    """Revisions that were never archived are reported as gaps."""
    with tempfile.TemporaryDirectory() as folder:
        source, recording, lost = replay(steps, Path(folder, "archive"))
        archive = Archive(recording.storage)
        lost = {
            each for each in lost if not any(base.oldest <= each <= base.revision for base in archive.catalog.bases)
        }
        for revision in range(2, source.revision + 1):
            if revision in lost:
                with pytest.raises(NotRestorable):
                    archive.catalog.plan_restore(revision)
            else:
                assert restored_keys(archive, revision) == source.states[revision]
        reported = {each for gap in find_gaps(archive.catalog) for each in range(gap.first, gap.last + 1)}
        assert reported == lost


@settings(max_examples=examples(60))
@given(steps=STEPS, data=st.data())
def test_restore_by_time_selects_the_right_revision_unless_the_archive_has_a_gap(
    steps: list[tuple[str, object]], data: st.DataObject
) -> None:
    with tempfile.TemporaryDirectory() as folder:
        source, recording, lost = replay(steps, Path(folder, "archive"))
        archive = Archive(recording.storage)
        moment = data.draw(st.integers(source.times[0], source.now))
        try:
            found = revision_at(archive, moment).revision
        except NotRestorable as refusal:
            assert lost or find_gaps(archive.catalog)
            for known in refusal.nearest:
                if archive.catalog.changes[0].since <= known <= archive.catalog.until:
                    archive.catalog.plan_restore(*revision_at(archive, known))
            return
        # Accept any revision that was current at that time or within the tolerance for arrival times.
        near = [
            revision
            for revision, since in enumerate(source.times)
            if since <= moment and moment - MAX_ARRIVAL_DELAY_MILLISECONDS <= (*source.times, source.now)[revision + 1]
        ]
        assert found in near
