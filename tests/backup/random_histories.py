"""Generate random histories of a cluster and its backup process, and write their archives."""

from __future__ import annotations

from pathlib import Path

from hypothesis import strategies as st
from pyetcd.backup.time_to_revision import MAX_ARRIVAL_DELAY_MILLISECONDS

from tests.backup.recorded import Recording, Source

KEYS = st.sampled_from([b"a", b"b", b"c"])
WRITES = st.lists(st.tuples(KEYS, st.none() | st.binary(max_size=3)), min_size=1, max_size=4)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("write"), WRITES),
        st.tuples(st.just("pass"), st.sampled_from([1, 400, 1000, 2 * MAX_ARRIVAL_DELAY_MILLISECONDS])),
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
            recording.compacted = recording.buffer.last
        elif step == "lose":
            if source.revision > recording.buffer.last + 1:
                lost.update(range(recording.buffer.last + 1, source.revision))
                recording.lose(source.revision)
        else:
            {"hear": recording.hear, "ask": recording.ask, "cut": recording.write, "base": recording.base}[step]()
    recording.hear()
    source.now += 1
    recording.ask()
    recording.write()
    return source, recording, lost
