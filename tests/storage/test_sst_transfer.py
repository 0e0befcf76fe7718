"""RocksDB tables are transferred intact between members, and no other files are created."""

from __future__ import annotations

import json
import os
from pathlib import Path
from random import Random

import pytest

from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.replace_database import recover_replacement
from pyetcd.storage.sst_transfer import SENT, TableReceiver, TableSender, incoming_tables, move_tables

FILES = {"CURRENT": b"MANIFEST-000005\n", "000004.log": b"", "000008.sst": os.urandom(300_000), "x": b"", "z": b"end"}


def sent(folder: Path) -> bytes:
    folder.mkdir()
    for name, data in FILES.items():
        (folder / name).write_bytes(data)
    tables = TableSender(str(folder))
    found = b"".join(iter(lambda: tables.read(70_000), b""))
    assert tables.size == len(found)
    tables.close()
    assert not folder.exists()
    return found


@pytest.mark.parametrize("seed", range(5))
def test_sst_files_arrive_intact_for_any_chunk_size(tmp_path: Path, seed: int) -> None:
    data, random = sent(tmp_path / "sent"), Random(seed)
    folder = TableReceiver(str(tmp_path), 7, FileOps())
    folder.open()
    while data:
        size = random.choice((1, 3, 50, 20_000, 200_000))
        folder.write(data[:size])
        data = data[size:]
    assert not os.path.exists(folder.path)
    folder.commit()
    state = tmp_path / "state"
    state.mkdir()
    move_tables(incoming_tables(str(tmp_path), 7), str(state), FileOps())
    assert {file.name: file.read_bytes() for file in state.iterdir()} == FILES
    assert os.listdir(tmp_path) == ["state"]


@pytest.mark.parametrize("cut", [3, 100, -1])
def test_truncated_transfer_is_discarded(tmp_path: Path, cut: int) -> None:
    folder = TableReceiver(str(tmp_path), 7, FileOps())
    folder.open()
    folder.write(sent(tmp_path / "sent")[:cut])
    with pytest.raises(OSError, match="the snapshot is shorter than the total size that the leader announced"):
        folder.commit()
    folder.discard()
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize(
    "listed",
    [
        [["../outside", 1]], [["/outside", 1]], [["..", 1]], [["", 1]], [["a/b", 1]], [["a", -1]], [["a"]], 5,
        [["a", 0], ["a", 1]],
    ],
)  # fmt: skip
def test_invalid_file_list_is_rejected_without_creating_files(tmp_path: Path, listed: object) -> None:
    head = json.dumps(listed).encode()
    inside = tmp_path / "snap"
    inside.mkdir()
    folder = TableReceiver(str(inside), 7, FileOps())
    folder.open()
    with pytest.raises(OSError):
        folder.write(len(head).to_bytes(8) + head + b"x")
    folder.discard()
    assert os.listdir(tmp_path) == ["snap"] and os.listdir(inside) == []


def test_leftovers_of_an_interrupted_transfer_are_removed_at_startup(tmp_path: Path) -> None:
    for name in (f"{SENT}1a", f"{SENT}1a.tmp", "rocks.incoming.0007", "rocks.incoming.0007.part", "rocks"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "000008.sst").write_bytes(b"table")
    recover_replacement(str(tmp_path), FileOps())
    assert os.listdir(tmp_path) == ["rocks"]


def test_every_received_table_is_synced_in_full_before_the_snapshot_gets_its_name(tmp_path):
    synced = set()

    class Files(FileOps):
        def sync(self, fd):
            synced.add((os.fstat(fd).st_ino, os.fstat(fd).st_size))

        def sync_directory(self, path):
            synced.add(path)

        def rename(self, source, target):
            assert synced == {source, *((each.stat().st_ino, each.stat().st_size) for each in Path(source).iterdir())}
            super().rename(source, target)

    folder = TableReceiver(str(tmp_path), 7, Files())
    folder.open()
    folder.write(sent(tmp_path / "sent"))
    folder.commit()
    assert str(tmp_path) in synced and set(os.listdir(folder.path)) == FILES.keys()
