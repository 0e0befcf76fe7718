"""The bbolt reader reads files from pyetcd and etcd correctly, and rejects corrupt files."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pyetcd.storage.bbolt.page import (
    BUCKET,
    FREELIST,
    HEADER,
    META_BYTES,
    PAGE_SIZE,
    Meta,
    Row,
    decode_meta,
    encode_branch,
    encode_leaf,
    encode_meta,
)
from pyetcd.storage.bbolt.reader import BboltReader, CorruptBboltFile
from pyetcd.storage.bbolt.writer import BboltImage
from tests.examples import examples

Buckets = dict[str, list[Row]]


def rows_of(seed: int, count: int) -> list[Row]:
    """Generate short and long rows from a seed. Generating each row with Hypothesis is too slow."""
    random = Random(seed)
    keys = (random.randbytes(random.randint(*random.choice([(1, 20), (1000, 5000)]))) for _ in range(count))
    lengths = [(0, 0), (0, 40), (900, 1100), (0, 20_000)]
    return sorted({key: random.randbytes(random.randint(*random.choice(lengths))) for key in keys}.items())


rows = st.builds(rows_of, st.integers(0, 2**32), st.integers(0, 60))
databases = st.dictionaries(st.text("abcxyz_", min_size=1, max_size=8), rows, min_size=1, max_size=6)
NOT_CHECKED = [*settings().suppress_health_check, HealthCheck.function_scoped_fixture]
"""The health checks to suppress.

A test's list replaces the profile's list (tests/conftest.py), so this list has both.
"""


def image_of(buckets: Buckets) -> bytes:
    image = BboltImage(buckets, buckets.__getitem__)
    counted = sum(image.measure())
    data = b"".join(image.pages())
    assert len(data) == image.size == (counted + 2) * PAGE_SIZE
    return data


def save(path: Path, data: bytes) -> Path:
    path.write_bytes(data)
    return path


def read(path: Path) -> Buckets:
    with BboltReader(str(path)) as reader:
        reader.check()
        return {name: list(reader.rows(name)) for name in reader.buckets}


@settings(max_examples=examples(30), suppress_health_check=NOT_CHECKED)
@given(rows=rows, data=st.data())
def test_scan_returns_all_rows_at_or_after_the_start_key(tmp_path: Path, rows: list[Row], data: st.DataObject) -> None:
    begin = data.draw(st.binary(max_size=2) | st.sampled_from([key for key, _ in rows] or [b""]))
    with BboltReader(str(save(tmp_path / "db", image_of({"key": rows})))) as reader:
        assert list(reader.rows_from("key", begin)) == [row for row in rows if row[0] >= begin]


@settings(suppress_health_check=NOT_CHECKED)
@given(databases)
def test_rows_of_every_bucket_can_be_read_back_in_ascending_and_descending_key_order(
    tmp_path: Path, buckets: Buckets
) -> None:
    path = save(tmp_path / "db", image_of(buckets))
    assert read(path) == buckets
    with BboltReader(str(path)) as reader:
        assert {name: list(reader.rows(name, backwards=True))[::-1] for name in reader.buckets} == buckets


def large() -> Buckets:
    """Return the buckets of a file with two levels of branches, inline buckets and a value that spans many pages."""
    random = Random(7)
    return {
        "inline": [(b"a", b"1"), (b"b", b"2")],
        "empty": [],
        "tree": [(b"%05d" % at, random.randbytes(200)) for at in range(3000)],
        "wide": [(b"x", bytes(50_000)), (b"y", b"")],
    }


def test_trailing_bytes_after_the_last_page_are_ignored(tmp_path: Path) -> None:
    """Trailing bytes are a snapshot's digest or space that bbolt has preallocated."""
    path = save(tmp_path / "db", image_of(large()) + bytes(32))
    with BboltReader(str(path)) as reader:
        assert reader.size == path.stat().st_size - 32
    assert read(path) == large()
    with BboltReader(str(path)) as reader:
        assert list(reader.rows("tree", backwards=True)) == large()["tree"][::-1]


def test_file_is_readable_when_one_meta_page_is_corrupt(tmp_path: Path) -> None:
    data = image_of(large())
    assert read(save(tmp_path / "db", bytes(100) + data[100:])) == large()
    assert read(save(tmp_path / "db", data[:PAGE_SIZE] + bytes(100) + data[PAGE_SIZE + 100 :])) == large()


def test_meta_page_with_the_higher_transaction_id_is_used(tmp_path: Path) -> None:
    data = image_of(large())
    meta = decode_meta(data[HEADER.size :])
    empty_root = encode_leaf(meta.pages, [])
    later = encode_meta(1, Meta(PAGE_SIZE, meta.pages, 0, meta.freelist, meta.pages + 1, meta.txid + 1))
    assert read(save(tmp_path / "db", data[:PAGE_SIZE] + later + data[2 * PAGE_SIZE :] + empty_root)) == {}


# -- corruption -----------------------------------------------------------------------------------------------------


def at_page(data: bytes, page: int, offset: int, change: bytes) -> bytes:
    start = page * PAGE_SIZE + offset
    return data[:start] + change + data[start + len(change) :]


def root_of(data: bytes) -> int:
    return decode_meta(data[HEADER.size :]).root


def with_root(data: bytes, page: bytes) -> bytes:
    return at_page(data, root_of(data), 0, page)


def tree_root(data: bytes, name: bytes = b"tree") -> int:
    """Return the root page of a bucket, found by its name in the root leaf."""
    root = root_of(data) * PAGE_SIZE
    found = data.index(name, root) + len(name)
    return int(BUCKET.unpack_from(data, found)[0])


def element(data: bytes, page: int, number: int, change: bytes, offset: int = 0) -> bytes:
    return at_page(data, page, HEADER.size + 16 * number + offset, change)


def u32(value: int) -> bytes:
    return value.to_bytes(4, "little")


def u64(value: int) -> bytes:
    return value.to_bytes(8, "little")


DAMAGES: dict[str, tuple[Callable[[bytes], bytes], str]] = {
    "empty": (lambda data: b"", "meta page 0: the meta page is truncated"),
    "other file": (lambda data: b"#!/bin/sh\n" * 2000, "not a bbolt file: magic is"),
    "cut off": (lambda data: data[:-1], "the file is truncated"),
    "both metas": (
        lambda data: at_page(at_page(data, 0, 60, b"\xff"), 1, 60, b"\xff"),
        "meta page 0: checksum mismatch; meta page 1 is also invalid",
    ),
    "page number": (lambda data: at_page(data, 2, 0, u64(9)), "page 2: the header has the wrong page ID 9"),
    "page type": (
        lambda data: at_page(data, 2, 8, b"\x10"),
        "page 2: expected a leaf or a branch, found page type 0x10",
    ),
    "zeroed page": (lambda data: at_page(data, 5, 0, bytes(PAGE_SIZE)), "page 5: the header has the wrong page ID 0"),
    "overflow": (lambda data: at_page(data, 2, 12, u32(10**6)), "page 2: 1000000 overflow pages are out of range"),
    "count": (
        lambda data: at_page(data, 2, 10, b"\xff\xff"),
        "page 2: the page declares 65535 elements, which do not fit into its 4080 bytes",
    ),
    "key outside": (lambda data: element(data, 2, 1, u32(4000), 8), "page 2: element 1: the data ends at byte"),
    "value outside": (lambda data: element(data, 2, 0, u32(2**31), 12), "page 2: element 0: the data ends at byte"),
    "empty key": (lambda data: element(data, 2, 0, u32(0), 8), "page 2: element 0: the key is empty"),
    "key in elements": (
        lambda data: element(data, 2, 0, u32(0), 4),
        "page 2: element 0: the key overlaps the element headers",
    ),
    "flags": (
        lambda data: element(data, 2, 0, u32(1)),
        "page 2: element 0: expected a value, found a bucket (flags 0x1)",
    ),
    "root flags": (
        lambda data: element(data, root_of(data), 0, u32(0)),
        "element 0: expected a bucket, found a value (flags 0x0)",
    ),
    "order": (lambda data: element(data, 2, 0, element_of(data, 2, 3), 0), "page 2: key"),
    "child outside": (
        lambda data: element(data, tree_root(data), 0, u64(10**9), 8),
        "page 1000000000: the page ID is out of range",
    ),
    "child twice": (
        lambda data: element(data, tree_root(data), 1, element_of(data, tree_root(data), 0)[8:], 8),
        "the page is referenced more than once",
    ),
    "children exchanged": (
        lambda data: element(
            element(data, tree_root(data), 0, element_of(data, tree_root(data), 1)[8:], 8),
            tree_root(data),
            1,
            element_of(data, tree_root(data), 0)[8:],
            8,
        ),
        "is out of order: the next page begins at key",
    ),
    "cycle": (
        lambda data: element(data, tree_root(data), 0, u64(tree_root(data)), 8),
        "the page is referenced more than once",
    ),
    "short bucket": (
        lambda data: with_root(data, encode_leaf(root_of(data), [(b"a", b"short")], 1)),
        "the bucket header is truncated to 5 bytes",
    ),
    "inline cut off": (
        lambda data: with_root(data, encode_leaf(root_of(data), [(b"a", BUCKET.pack(0, 0) + b"x")], 1)),
        "bucket a: the inline page is truncated",
    ),
    "inline type": (
        lambda data: with_root(data, encode_leaf(root_of(data), [(b"a", BUCKET.pack(0, 0) + bytes(16))], 1)),
        "bucket a: invalid inline page of type 0x0",
    ),
    "no children": (
        lambda data: at_page(data, tree_root(data), 0, encode_branch(tree_root(data), [])),
        "the branch page has no child pages",
    ),
}


def element_of(data: bytes, page: int, number: int) -> bytes:
    start = page * PAGE_SIZE + HEADER.size + 16 * number
    shift = 16 * number
    kind, position = data[start : start + 4], int.from_bytes(data[start + 4 : start + 8], "little")
    return kind + u32(position + shift) + data[start + 8 : start + 16]


@pytest.mark.parametrize("name", DAMAGES)
def test_error_for_a_corrupt_file_includes_the_file_name_and_the_problem(tmp_path: Path, name: str) -> None:
    damage, words = DAMAGES[name]
    path = save(tmp_path / "db", damage(image_of(large())))
    with pytest.raises(CorruptBboltFile) as refused:
        read(path)
    assert str(path) in str(refused.value) and words in str(refused.value)


def test_two_buckets_sharing_a_root_page_are_rejected(tmp_path: Path) -> None:
    data = image_of(large())
    shared = BUCKET.pack(tree_root(data), 0)
    path = save(tmp_path / "db", with_root(data, encode_leaf(root_of(data), [(b"a", shared), (b"b", shared)], 1)))
    with pytest.raises(
        CorruptBboltFile, match=f"bucket b: page {tree_root(data)}: the page is referenced more than once"
    ):
        read(path)


@pytest.mark.parametrize(
    ("free", "words"),
    [
        ([3], "page 3: invalid freelist entry"),
        ([], "page 4: the page is neither in use nor free"),
        ([4, 4], "listed twice"),
    ],
)
def test_inconsistent_freelist_is_rejected(tmp_path: Path, free: list[int], words: str) -> None:
    """Other bbolt writers store a freelist. Page 4 belongs to no tree."""

    def file(free: list[int]) -> bytes:
        meta = Meta(PAGE_SIZE, 3, 0, 2, 5, 2)
        listed = (HEADER.pack(2, FREELIST, len(free), 0) + b"".join(map(u64, free))).ljust(PAGE_SIZE, b"\0")
        return encode_meta(0, meta) + encode_meta(1, meta) + listed + encode_leaf(3, []) + bytes(PAGE_SIZE)

    assert read(save(tmp_path / "db", file([4]))) == {}
    with pytest.raises(CorruptBboltFile, match=words):
        read(save(tmp_path / "db", file(free)))


@settings(suppress_health_check=NOT_CHECKED, max_examples=examples(200))
@given(st.lists(st.tuples(st.integers(0, 10**9), st.binary(min_size=1, max_size=8)), min_size=1, max_size=4))
def test_reader_reports_corruption_or_returns_sorted_keys_for_a_randomly_corrupted_file(
    tmp_path: Path, changes: list[tuple[int, bytes]]
) -> None:
    """The reader must terminate and raise no other exception. Values have no checksum, so they may be corrupt."""
    data = bytearray(_SMALL)
    for place, change in changes:
        at = place % (len(data) - 8)
        data[at : at + len(change)] = change
    try:
        found = read(save(tmp_path / "db", bytes(data)))
    except CorruptBboltFile:
        return
    for read_rows in found.values():
        keys = [key for key, _ in read_rows]
        assert keys == sorted(set(keys))


_SMALL = image_of({"a": [(b"%03d" % at, b"v" * 60) for at in range(200)], "b": [(b"k", b"v")]})


def test_meta_page_round_trips() -> None:
    meta = Meta(PAGE_SIZE, 3, 0, 2, 4, 1)
    page = encode_meta(1, meta)
    assert len(page) == PAGE_SIZE and decode_meta(page[HEADER.size : HEADER.size + META_BYTES]) == meta
