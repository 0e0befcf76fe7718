"""Add a stale record of a removed member to an etcd database, as etcd 3.5 can leave behind."""

from __future__ import annotations

from pathlib import Path

from pyetcd.state.cluster.membership import MemberInfo, member_key
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.reader import BboltReader
from pyetcd.storage.bbolt.writer import BboltImage

GONE = MemberInfo(0x8E9E05C52164694D, ("http://127.0.0.1:1",), "gone", ("http://127.0.0.1:1",))


def list_removed_member(data_dir: Path) -> None:
    """Add the stale member record to the database of a stopped member."""
    database = data_dir / "member" / "snap" / "db"
    with BboltReader(str(database)) as reader:
        rows = {name: dict(reader.rows(name)) for name in reader.buckets}
    rows[Bucket.MEMBERS.value][member_key(GONE.id)] = GONE.to_json()
    image = BboltImage(rows, lambda name: sorted(rows[name].items()))
    for _ in image.measure():
        pass
    database.write_bytes(b"".join(image.pages()))
