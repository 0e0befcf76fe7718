"""Verification reports every difference and no false ones, and resumes after a crash."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyetcd.migrate.compare.diff import Diff, compare_pages
from pyetcd.migrate.compare.users import is_same_auth
from pyetcd.migrate.methods.mirror.replication.auth_sync import AuthSync
from pyetcd.migrate.methods.mirror.replication.lease_sync import LeaseSync
from pyetcd.migrate.methods.mirror.verification import Verification
from pyetcd.migrate.state.state_file import StateFile

from pyetcd.base.durable_files import write_atomically
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.mirror_pb2 import MirroredAuth
from pyetcd.pb.varint import without_header
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.migrate.workload import Client, Writer, until
from tests.upstream_tools import require_tool

pages = st.dictionaries(st.binary(min_size=1, max_size=3), st.integers(1, 3), max_size=12)


def pair_of_pages(there: dict[bytes, int], here: dict[bytes, int], start: bytes, limit: int) -> tuple[bytes, bytes]:
    """Return the Range responses of both sides for up to ``limit`` keys, beginning at ``start``."""
    answers = []
    for side in (there, here):
        keys = sorted(key for key in side if key >= start)
        kvs = [kv.KeyValue(key=key, mod_revision=side[key]) for key in keys[:limit]]
        answers.append(rpc.RangeResponse(kvs=kvs, more=len(keys) > limit, count=len(keys)).SerializeToString())
    return answers[0], answers[1]


@given(pages, pages, st.integers(1, 5))
def test_verification_counts_every_difference_once_for_any_page_size(
    there: dict[bytes, int], here: dict[bytes, int], limit: int
) -> None:
    diff = Diff()
    while not diff.done:
        compare_pages(diff, *pair_of_pages(there, here, bytes.fromhex(diff.next_key), limit))
    keys = {key for key in there.keys() | here.keys() if key >= b"\0"}
    assert diff.compared == len(keys)
    assert diff.missing == len(there.keys() - here.keys())
    assert diff.extra == len(here.keys() - there.keys())
    assert diff.different == sum(there[key] != here[key] for key in there.keys() & here.keys())
    assert diff.equal == (there == here)


@given(st.binary(max_size=300), st.binary(max_size=20))
def test_verification_strips_the_etcd_response_header_and_keeps_the_rest_of_the_message(
    rest: bytes, name: bytes
) -> None:
    header = rpc.ResponseHeader(cluster_id=1 << 63, member_id=len(name), revision=7)
    body = rpc.RangeResponse(header=header).SerializeToString()
    tail = rpc.RangeResponse(kvs=[kv.KeyValue(key=rest)], count=3).SerializeToString()
    assert without_header(body + tail) == tail


@pytest.mark.parametrize(
    "text", ['{"passed": tr', '["passed"]', '{"passed": true}', '{"progress": {"speed": 1}}', "{}"]
)
def test_corrupt_verification_result_file_is_ignored_and_an_error_is_reported(tmp_path: Path, text: str) -> None:
    journal, troubles = StateFile(tmp_path), ErrorTracker(Logger(LogOutput([])))
    write_atomically(journal.state_dir / "verify.json", text)
    leases = cast(LeaseSync, SimpleNamespace(source=None, member=None))
    verification = Verification(journal, leases, cast(AuthSync, None), troubles)
    assert verification.last() == {} and verification.status() == {"running": False}
    assert "ignoring the last verification" in troubles.last and "verify.json is corrupt" in troubles.last


@pytest.mark.all
def test_verification_passes_under_load_and_resumes_after_crash(tmp_path: Path) -> None:
    require_tool("etcd")
    source = upstream_server(tmp_path / "source")
    source.start()
    client = Client(source.endpoint)
    for n in range(40):
        client.txn({b"/base/%d/%d" % (n, m): b"x" * 50 for m in range(100)}, [])
    client.grant(500)
    writer = Writer("w", source.endpoint)
    writer.start()
    mirror = Mirror([source.endpoint], tmp_path / "mirror")
    mirror.start()
    try:
        outcome = run_subcommand("verify", mirror.data_dir)
        assert outcome["passed"], outcome
        assert outcome["hash"]["equal"] is True
        assert outcome["keys"]["compared"] >= 4000
        (mirror.data_dir / "migrate" / "verify.json").write_text(
            '{"progress": {"next_key": "2f626173652f38", "compared": 3000, "revisions": [5]}}'
        )
        mirror.kill()
        mirror.start()
        assert until(lambda: "verify" in mirror.status())
        assert mirror.status()["verify"]["unfinished"] == 3000
        outcome = run_subcommand("verify", mirror.data_dir)
        assert outcome["passed"]
        assert 3000 < outcome["keys"]["compared"] < 4000
        writer.finish()
        assert until(lambda: mirror.status()["verify"].get("passed") is True)
    finally:
        mirror.kill()
        source.kill()


@pytest.mark.parametrize(
    ("password", "revision", "is_same"),
    [
        (b"$2a$10$" + b"b" * 53, 3, True),
        (b"$2a$10$" + b"b" * 53, 4, False),
        (b"$2a$10$" + b"a" * 52 + b"b", 3, False),
        (b"", 3, False),
    ],
)
def test_password_hashes_may_differ_only_by_their_salt_at_the_same_auth_revision(password, revision, is_same):
    source = MirroredAuth(revision=3, users=[{"name": b"root", "password": b"$2a$10$" + b"a" * 53}])
    mirrored = MirroredAuth(revision=revision, users=[{"name": b"root", "password": password}])
    assert is_same_auth(source, mirrored) == is_same
