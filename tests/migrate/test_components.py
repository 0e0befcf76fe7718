"""Migration components that need no cluster: revision replay, lag, states and the state file."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyetcd.migrate.engine.operations import MAX_OPS, as_operations, merge_transactions
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.preflight.plan import make_plan
from pyetcd.migrate.source import lag as lag_module
from pyetcd.migrate.source.lag import LagTracker
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import TRANSITIONS, State
from pyetcd.migrate.switch.options import CutoverOptions

from pyetcd.cli.migrate.command import main
from pyetcd.pb import kv_pb2 as kv
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.key_value_codec import body_of
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.mirrored_transactions import replay_revision
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.mvcc.store import Store

keys = st.sampled_from([b"a", b"b", b"c", b"ab"])
operation = st.tuples(keys, st.one_of(st.none(), st.binary(max_size=3)), st.integers(0, 2))
history = st.lists(st.lists(operation, min_size=1, max_size=4), max_size=12)


def events_of(changes: list[Change]) -> list[kv.Event]:
    """Return the events of a watch for these changes."""
    return [
        kv.Event(type=int(c.deleted), kv=kv.KeyValue.FromString(body_of(c.kv)))  # type: ignore[arg-type]
        for c in changes
    ]


def play(store: Store, transactions: list[list[tuple[bytes, bytes | None, int]]]) -> list[tuple[int, list[kv.Event]]]:
    """Apply transactions of (key, value, lease) operations, and return the events by revision.

    A value of None is a deletion.
    """
    told = []
    for operations in transactions:
        txn = store.begin()
        for key, value, lease in operations:
            if value is None:
                txn.delete_range(key, b"")
            else:
                txn.put(key, value, lease)
        changes = txn.end()
        if changes:
            told.append((store.revision, events_of(changes)))
    return told


@given(history)
def test_replaying_the_events_of_a_store_produces_an_identical_store(
    transactions: list[list[tuple[bytes, bytes | None, int]]],
) -> None:
    """The stored key versions, the revision and the hash are compared."""
    there, here = Store(MemoryBackend()), Store(MemoryBackend())
    for revision, events in play(there, transactions):
        changes, different = replay_revision(here, revision, events)
        assert not different
        assert [body_of(c.kv) for c in changes if not c.deleted] == [
            e.kv.SerializeToString() for e in events if e.type == 0
        ]
    rows = [store.backend.scan(Bucket.KEY, b"", None) for store in (there, here)]
    assert rows[0] == rows[1]
    assert there.revision == here.revision
    assert there.hash_kv(0).hash == here.hash_kv(0).hash
    here.check()


def test_replication_detects_a_missed_transaction_at_the_next_write_to_an_affected_key() -> None:
    there, here = Store(MemoryBackend()), Store(MemoryBackend())
    told = play(there, [[(b"a", b"1", 0)], [(b"a", b"2", 0), (b"b", b"1", 0)], [(b"c", b"1", 0)], [(b"b", b"2", 0)]])
    found = [replay_revision(here, revision, events)[1] for revision, events in told if revision != 3]
    assert found == [[], [], [b"b"]]
    with pytest.raises(ValueError, match="not after"):
        replay_revision(here, 3, told[1][1])


def test_replication_lag_in_seconds_is_the_time_since_the_replica_was_last_known_to_be_in_sync(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now = [100.0]
    monkeypatch.setattr(lag_module.time, "monotonic", lambda: now[0])
    lag = LagTracker(5)
    assert lag.should_request_progress()
    now[0] += 1
    lag.record_progress_response(5)
    assert (lag.revisions, lag.seconds) == (0, 1.0)  # the progress request was sent a second ago
    assert lag.should_request_progress() and not lag.should_request_progress()
    now[0] += 3
    lag.record_progress_response(8)
    assert (lag.revisions, lag.seconds) == (3, 4.0)
    lag.record_applied(8)
    assert (lag.revisions, lag.seconds) == (0, 3.0)


def test_migration_rejects_a_state_change_that_is_not_in_the_transition_table(tmp_path: Path) -> None:
    for old in State:
        for new in State:
            journal = StateFile(tmp_path / f"{old.name}-{new.name}")
            journal.save(state=old.value)
            if new in TRANSITIONS[old]:
                journal.enter_state(new, why="test")
                assert StateFile(journal.data_dir).state is new
                fenced = (journal.state_dir / "fenced").exists()
                assert fenced is (new not in (State.REVERSING, State.DONE))
            else:
                with pytest.raises(MigrateError):
                    journal.enter_state(new)
                assert StateFile(journal.data_dir).state is old


@pytest.mark.parametrize("text", ['{"state": "fol', '{"state": "flying"}', "[]", "{}"])
def test_status_reports_corrupt_state_file_in_one_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str
) -> None:
    file = tmp_path / "migrate" / "state.json"
    file.parent.mkdir()
    file.write_text(text)
    assert main(["status", f"--data-dir={tmp_path}"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith(f"Error: cannot read the migration state from {file}")


@pytest.mark.parametrize(
    ("given", "told"),
    [
        (
            {"fence": "none", "speed": 3},
            "unknown cutover option 'speed': expected one of fence, command, undo, max_lag",
        ),
        ({"max_pause": "10"}, "invalid value '10' for the cutover option max_pause"),
        ({"max_lag": True}, "invalid value True for the cutover option max_lag"),
    ],
)
def test_invalid_cutover_options_are_rejected(given: dict[str, object], told: str) -> None:
    with pytest.raises(MigrateError, match=told):
        CutoverOptions.from_json(given)
    assert CutoverOptions.from_json({"max_pause": 3}) == CutoverOptions(max_pause=3.0)


@given(st.lists(st.tuples(keys, st.booleans()), min_size=1, max_size=8))
def test_several_changes_to_one_key_are_merged_into_one_operation_that_has_the_final_value(
    changes: list[tuple[bytes, bool]],
) -> None:
    """Each key appears once, with its final value."""
    bodies = [
        (deleted, kv.KeyValue(key=key, value=b"%d" % n).SerializeToString()) for n, (key, deleted) in enumerate(changes)
    ]
    last = {key: (None if deleted else b"%d" % n) for n, (key, deleted) in enumerate(changes)}
    written = {}
    for op in as_operations(bodies)[0]:
        put = op.HasField("request_put")
        written[op.request_put.key if put else op.request_delete_range.key] = op.request_put.value if put else None
    assert written == last
    assert len(as_operations(bodies)[0]) == len(last)


@given(st.lists(st.integers(1, 300), max_size=12))
def test_batching_keeps_transactions_in_order_and_never_splits_one_across_batches(sizes: list[int]) -> None:
    changes = [(n + 2, [(False, b"\x0a\x01k")] * size) for n, size in enumerate(sizes)]
    groups = list(merge_transactions(changes))
    assert sum(len(each) for _, each in groups) == sum(sizes)
    assert [revision for revision, _ in groups] == sorted({revision for revision, _ in groups})
    assert all(len(each) <= MAX_OPS or len(each) in sizes for _, each in groups)
    assert not changes or groups[-1][0] == changes[-1][0]


def test_batches_of_large_values_stay_small_enough_to_be_pipelined():
    body = kv.KeyValue(key=b"k", value=bytes(30_000)).SerializeToString()
    assert {len(each) for _, each in merge_transactions([(n, [(False, body)]) for n in range(100)])} == {4}


def test_plan_command_reports_each_endpoint_once_if_the_source_cluster_is_unreachable(tmp_path: Path) -> None:
    """An unreachable member is not asked for leases, because those requests would block for minutes."""
    source = ClusterClient(["127.0.0.1:9", "127.0.0.1:10"])
    plan = make_plan(source, tmp_path, 0, "auth")
    assert [each.subject for each in plan.findings] == ["member 127.0.0.1:9", "member 127.0.0.1:10", "source"]
    assert not plan.possible and "check the URLs in --from" in plan.text()
