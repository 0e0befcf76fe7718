"""Archives in a real object store, accessed over an unreliable network."""

from __future__ import annotations

import json
import os
import random
import time
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest
from pyetcd.backup.errors import ArchiveInUse, ArchiveMismatch, BackupError
from pyetcd.backup.storage.bucket import lock as locks
from pyetcd.backup.storage.bucket.lock import BucketLock
from pyetcd.backup.storage.bucket.objects import CHUNK_BYTES, BucketClient
from pyetcd.backup.storage.location import ArchiveLocation

from pyetcd.launch.etcd_process import EtcdProcess
from tests.backup.archiver import KEY, PATIENCE, BackupProcess, backup
from tests.backup.restored_data import restored_keys
from tests.backup.storage.bad_gateway import DOWN, FLAKY, GOOD, BadGateway
from tests.backup.storage.object_store import ObjectStore
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


@pytest.fixture(scope="module")
def store() -> Iterator[ObjectStore]:
    with ObjectStore() as started:
        yield started


@pytest.fixture
def objects(store: ObjectStore) -> Iterator[BucketClient]:
    with store.in_environment():
        yield BucketClient(store.new_url())


@pytest.fixture
def gateway(store: ObjectStore) -> Iterator[BadGateway]:
    with BadGateway(store.endpoint) as started:
        yield started


def acquired(objects: BucketClient, writer: str) -> BucketLock:
    lock = BucketLock(objects, writer, print)
    lock.acquire()
    return lock


def test_backup_loses_no_revision_when_it_is_killed_during_a_bucket_outage(
    objects: BucketClient, gateway: BadGateway, tmp_path: Path
) -> None:
    """The source compacts the revisions before the backup restarts, so only the spool still has them."""
    with EtcdProcess(str(require_tool("etcd"))) as source:
        client, archiver = (
            Client(source.endpoint),
            BackupProcess(source.url, tmp_path / "a", place=objects.url, key=KEY),
        )
        archiver.environment["AWS_ENDPOINT_URL"] = gateway.url
        with archiver:
            gateway.faults = DOWN
            written = {client.put(b"k", b"%d" % number): b"%d" % number for number in range(20)}
            moment = time.time()
            assert until(lambda: any(archiver.spool.glob(f"[cl]*_{max(written):012}_2*")))
            assert until(lambda: archiver.metric("standstills") and archiver.metric("spool_bytes"))
            assert archiver.metric("safe_until_timestamp_seconds") <= moment
            archiver.kill()
            client.compact(max(written))
            gateway.faults = GOOD
            archiver.start()
            gateway.faults = FLAKY
            assert until(lambda: archiver.metric("safe_until_timestamp_seconds") > moment)
    assert {revision: restored_keys(archiver.read(), revision)[b"k"].value for revision in written} == written
    assert backup("check", *archiver.words).returncode == 0


def test_backup_process_exits_when_it_loses_the_lock(objects: BucketClient, tmp_path: Path) -> None:
    with (
        EtcdProcess(str(require_tool("etcd"))) as source,
        BackupProcess(source.url, tmp_path / "a", place=objects.url) as archiver,
    ):
        acquired(objects, json.loads(objects.get("lock")[0])["writer"])
        assert archiver.process.wait(PATIENCE) == 1
        assert "has taken over the lock" in archiver.log_text().splitlines()[-1]


def test_bucket_lock_cannot_be_acquired_while_its_holder_keeps_renewing_it(
    objects: BucketClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locks, "LOCK_TTL_SECONDS", 1e-6)
    first = acquired(objects, "first")
    with pytest.raises(ArchiveInUse, match="is locked by process"):
        BucketLock(objects, "second", lambda _: first.renew_if_due()).acquire()


def test_former_holder_of_the_archive_lock_cannot_release_the_lock_of_the_new_holder(
    objects: BucketClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first process loses the lock because that process does not renew the lock in time."""
    monkeypatch.setattr(locks, "LOCK_TTL_SECONDS", 1e-6)
    first, second = acquired(objects, "first"), acquired(objects, "second")
    with pytest.raises(ArchiveInUse, match="has taken over the lock"):
        first.renew_if_due()
    first.release()
    second.renew_if_due()


def test_archive_lock_is_acquired_without_waiting_if_free_or_already_held_by_the_same_owner(
    objects: BucketClient,
) -> None:
    waits = list[str]()
    acquired(objects, "first").release()
    for _ in range(2):
        BucketLock(objects, "second", waits.append).acquire()
    assert not waits


@pytest.mark.parametrize("fault", ["lost answer", "lost request", "error"])
def test_lock_is_acquired_even_if_the_first_write_to_the_bucket_fails(
    objects: BucketClient, gateway: BadGateway, fault: str
) -> None:
    gateway.next_puts = [fault]
    with patch.dict(os.environ, AWS_ENDPOINT_URL=gateway.url):
        acquired(BucketClient(objects.url), "first")
    assert gateway.done[fault] == 1 and b'"first"' in objects.get("lock")[0]


def test_object_store_without_conditional_writes_is_rejected(
    objects: BucketClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(objects, "conditional_put", lambda name, data, _: not objects.put(name, data))
    with pytest.raises(BackupError, match="ignores conditional writes"):
        acquired(objects, "first")


@pytest.mark.parametrize("name", ["letter.txt", "photos/cat.png", "lock"])
def test_bucket_with_unrelated_objects_is_rejected_and_unchanged(objects: BucketClient, name: str) -> None:
    objects.put(name, b"mine")
    with pytest.raises(ArchiveMismatch, match=name.partition("/")[0]):
        ArchiveLocation(objects.url).check_matches()
        acquired(objects, "first")
    assert objects.get(name)[0] == b"mine" and len(objects.sizes()) == 1


def test_large_file_round_trips_through_object_storage(objects: BucketClient, tmp_path: Path) -> None:
    data = random.randbytes(2 * CHUNK_BYTES + 1)
    (tmp_path / "large").write_bytes(data)
    objects.put("large", tmp_path / "large")
    assert b"".join(objects.read_chunks("large")) == data


@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        ({"AWS_SECRET_ACCESS_KEY": "mistyped"}, "SignatureDoesNotMatch"),
        ({"AWS_ALLOW_HTTP": "false"}, "AWS_ALLOW_HTTP=true"),
    ],
)
def test_wrong_storage_setting_is_reported_in_one_line(objects: BucketClient, wrong: dict[str, str], said: str) -> None:
    with patch.dict(os.environ, wrong):
        done = backup("list", objects.url)
    (line,) = done.stderr.splitlines()
    assert done.returncode == 1 and objects.url in line and said in line
