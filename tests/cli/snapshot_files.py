"""Build a small snapshot file, and restore it with ``pyetcd snapshot restore``."""

from __future__ import annotations

from pathlib import Path

from pyetcd.cli.snapshot import main
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.key_value_codec import encode_first_version, encode_tombstone
from pyetcd.state.mvcc.revision import main_key, pack, to_key
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.writer import BboltImage

ME = ["--name=m1", "--initial-cluster=m1=http://10.0.0.1:2380", "--initial-advertise-peer-urls=http://10.0.0.1:2380"]


def rows() -> dict[str, list[Row]]:
    """Return a database with two current keys and one deleted key, from a cluster with different members."""
    found: dict[str, list[Row]] = {bucket: [] for bucket in Bucket}
    found[Bucket.KEY] = [
        (main_key(2), encode_first_version(b"a", 2, b"1", 0)),
        (main_key(3), encode_first_version(b"b", 3, b"x" * 9000, 0)),
        (to_key(pack(4, 0, True)), encode_tombstone(b"a")),
        (main_key(5), encode_first_version(b"c", 5, b"3", 7)),
    ]
    found[Bucket.META] = [(b"consistent_index", (99).to_bytes(8, "big")), (b"storageVersion", b"3.7.0")]
    found[Bucket.MEMBERS] = [(b"1234", b'{"id":4660,"peerURLs":["http://old:2380"],"name":"old"}')]
    found[Bucket.MEMBERS_REMOVED] = [(b"99", b"removed")]
    found[Bucket.AUTH] = [(b"authRevision", (7).to_bytes(8, "big"))]
    return found


def image() -> bytes:
    data = rows()
    made = BboltImage(data, data.__getitem__)
    list(made.measure())
    return b"".join(made.pages())


def restore(snapshot: Path, target: Path, *more: str) -> int:
    return main(["restore", str(snapshot), f"--data-dir={target}", *ME, *more])
