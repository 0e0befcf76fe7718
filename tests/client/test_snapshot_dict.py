"""The contents of a live mapping."""

import threading

from pyetcd.client.core.snapshot_dict import Marker, SnapshotDict


def test_snapshot_keeps_its_contents_after_later_updates():
    data = SnapshotDict(threading.RLock())
    data.apply([("a", 1), ("b", None)])
    before = data.snapshot()
    data.apply([("a", Marker.DELETED), ("c", 3)])
    data.apply([("a", 4), ("missing", Marker.DELETED)])
    assert before == {"a": 1, "b": None}
    assert list(data.snapshot().items()) == [("b", None), ("c", 3), ("a", 4)]


def test_update_does_not_copy_the_contents_after_reads_of_single_keys():
    data = SnapshotDict(threading.RLock())
    data.snapshot()
    data.apply([("a", 1)])
    contents = data._contents
    assert (data["a"], len(data)) == (1, 1)
    data.apply([("a", 2)])
    assert data._contents is contents


def test_reader_in_another_thread_does_not_see_half_of_a_batch():
    data, seen = SnapshotDict(threading.RLock()), []
    readers = [threading.Thread(target=lambda read=read: seen.append(read())) for read in (data.__len__, data.snapshot)]

    def updates():
        yield "a", 1
        for reader in readers:
            reader.start()
            reader.join(0.02)
        yield "b", 2

    data.apply(updates())
    for reader in readers:
        reader.join()
    assert 2 in seen and {"a": 1, "b": 2} in seen
