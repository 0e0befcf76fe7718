"""``pyetcd backup check`` on archives, and on snapshot files as other tools package them."""

from __future__ import annotations

import gzip
import sys
import zlib
from io import BytesIO
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

import pytest

from pyetcd.cli.main import main
from pyetcd.pb.backup_pb2 import SourceHash
from tests.backup.recorded import Recording, Source

Output = pytest.CaptureFixture[str]


def zipped(data: bytes) -> bytes:
    with ZipFile(file := BytesIO(), "w", ZIP_DEFLATED) as packed:
        packed.writestr("etcd-snapshot", data)
    return file.getvalue()


PACKINGS = {
    "plain": bytes,
    "no digest": lambda data: data[:-32],
    "zip": zipped,
    "gzip": gzip.compress,
    "zlib": zlib.compress,
}


@pytest.fixture
def recording(tmp_path: Path) -> Recording:
    made = Recording(Source(), tmp_path / "archive")
    made.second((b"/r/pods/a", b"1"), (b"/r/pods/b", b"1"), (b"/r/jobs/a", b"1"))
    made.second((b"/r/jobs/a", None))
    made.second((b"/r/pods/a", b"2"))
    return made


@pytest.fixture(params=PACKINGS)
def snapshot(request: pytest.FixtureRequest, recording: Recording, tmp_path: Path) -> Path:
    recording.source.snapshot(path := tmp_path / "snapshot", 0)
    path.write_bytes(PACKINGS[request.param](path.read_bytes()))
    return path


def checked(backup: object, status: int, capsys: Output, *flags: str) -> str:
    assert main(["backup", "check", str(backup), *flags]) == status
    return " ".join(capsys.readouterr().out.split())


def test_check_reports_same_contents_for_snapshot_file_and_archive(
    snapshot: Path, recording: Recording, capsys: Output
) -> None:
    of_file, of_archive = (
        checked(each, 0, capsys).partition("revision 4")[2] for each in (snapshot, recording.storage)
    )
    assert of_file == of_archive and of_file.endswith("2 keys 20 B all 2 keys 20 B /r/pods whole")


def test_check_fails_on_truncated_snapshot_file(snapshot: Path, capsys: Output) -> None:
    snapshot.write_bytes(snapshot.read_bytes()[:-100])
    assert checked(snapshot, 1, capsys).endswith("NOT whole")


@pytest.mark.parametrize("pattern", ["base_*", "changes_*3_*3_*"])
def test_check_fails_when_archive_file_is_missing(
    recording: Recording, pattern: str, tmp_path: Path, capsys: Output
) -> None:
    (file,) = (tmp_path / "archive").glob(pattern)
    file.unlink()
    assert "is missing" in checked(recording.storage, 1, capsys)


def test_check_fails_when_the_archived_data_does_not_match_the_hash_from_the_source(
    recording: Recording, capsys: Output
) -> None:
    recording.buffer.record_hash(SourceHash(revision=3, hash=5))
    recording.second()
    assert "but the cluster reported 5" in checked(recording.storage, 1, capsys)


def test_kubernetes_check_fails_if_the_archive_has_no_kubernetes_data(recording: Recording, capsys: Output) -> None:
    assert "no namespaces" in checked(recording.storage, 1, capsys, f"--kube-apiserver={sys.executable}")
