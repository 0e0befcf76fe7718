"""Merged permissions are compared with a reference model that checks each key of a small key space."""

from __future__ import annotations

from itertools import pairwise, product
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.state.auth.permissions import READ, READWRITE, WRITE, Permissions, RangeSet, interval, is_valid_permission

LETTERS = b"\0ab"
WORLD = [bytes(letters) for size in range(1, 4) for letters in product(LETTERS, repeat=size)]
"""All keys of up to three letters.

Bounds have up to two letters, so every gap between bounds contains one of these keys.
"""

letters = st.sampled_from(LETTERS)
bounds = st.lists(letters, max_size=2).map(bytes)
keys = st.lists(letters, min_size=1, max_size=2).map(bytes)
ranges = st.tuples(keys, bounds)


def holds(granted: tuple[bytes, bytes], key: bytes) -> bool:
    """Return whether a (key, range_end) pair in the API's notation contains this key."""
    start, end = granted
    if not end:
        return key == start
    return key >= start and (end == b"\0" or key < end)


def allowed(granted: list[tuple[bytes, bytes]], wanted: tuple[bytes, bytes]) -> bool:
    """Apply the rule directly: every key of the request must be covered by a permission."""
    asked = [key for key in WORLD if holds(wanted, key)]
    return all(any(holds(each, key) for each in granted) for key in asked)


@given(st.lists(ranges, max_size=6), ranges.filter(lambda each: is_valid_permission(*each)))
def test_range_is_permitted_if_and_only_if_each_of_its_keys_is_permitted(
    granted: list[tuple[bytes, bytes]], wanted: tuple[bytes, bytes]
) -> None:
    valid = [each for each in granted if is_valid_permission(*each)]
    merged = RangeSet(interval(*each) for each in valid)
    assert merged.covers(*wanted) == allowed(valid, wanted)


@given(st.lists(ranges, max_size=8), st.randoms())
def test_merged_permissions_do_not_depend_on_grant_order(granted: list[tuple[bytes, bytes]], random: object) -> None:
    valid = [interval(*each) for each in granted if is_valid_permission(*each)]
    shuffled = list(valid)
    random.shuffle(shuffled)  # type: ignore[attr-defined]
    merged = RangeSet(valid).intervals()
    assert merged == RangeSet(shuffled).intervals()
    for (_, end), (start, _) in pairwise(merged):
        assert end is not None and end < start


@pytest.mark.parametrize(
    ("granted", "wanted", "verdict"),
    [
        ((b"a", b"c"), (b"a", b"\0"), False),  # an open-ended request requires an open-ended permission
        ((b"a", b"\xff\xff"), (b"a", b"\0"), False),
        ((b"a", b"\0"), (b"a", b"\0"), True),
        ((b"a", b"\0"), (b"b", b""), True),
        ((b"\0", b"\0"), (b"\0", b"\0"), True),
        ((b"a", b""), (b"a", b"a\0"), True),  # a single key written as a range
        ((b"a", b""), (b"a", b"b"), False),
        ((b"a", b"c"), (b"c", b""), False),
        ((b"a", b"c"), (b"c", b"a"), False),  # an empty range; see also the conformance case auth/inverted_ranges
        ((b"a", b"c"), (b"b", b"a"), True),
    ],
)
def test_permission_check_is_correct_at_range_boundaries(
    granted: tuple[bytes, bytes], wanted: tuple[bytes, bytes], verdict: bool
) -> None:
    assert RangeSet([interval(*granted)]).covers(*wanted) is verdict


def test_adjacent_ranges_are_merged() -> None:
    merged = RangeSet([interval(b"a", b""), interval(b"a\0", b"b"), interval(b"b", b"c")])
    assert merged.intervals() == [(b"a", b"c")]
    assert merged.covers(b"a", b"c")


@pytest.mark.parametrize(
    ("key", "end", "verdict"),
    [(b"", b"", False), (b"", b"\0", False), (b"a", b"", True), (b"a", b"\0", True), (b"\0", b"\0", True),
     (b"a", b"a", False), (b"b", b"a", False), (b"a", b"b", True)],
)  # fmt: skip
def test_permission_requires_a_key_and_a_nonempty_range(key: bytes, end: bytes, verdict: bool) -> None:
    assert is_valid_permission(key, end) is verdict


@pytest.mark.parametrize(
    ("kind", "reads", "writes"), [(READ, True, False), (WRITE, False, True), (READWRITE, True, True), (7, False, False)]
)
def test_permission_type_determines_read_and_write_access(kind: int, reads: bool, writes: bool) -> None:
    permissions = Permissions(False, [authpb.Permission(permType=kind, key=b"k")])  # type: ignore[arg-type]
    assert permissions.read.covers(b"k", b"") is reads
    assert permissions.write.covers(b"k", b"") is writes


def as_bytes(text: str) -> bytes | None:
    return None if text == "-" else bytes.fromhex(text)


RECORDED = [line for line in (Path(__file__).parent / "contains.txt").read_text().splitlines() if line[0] != "#"]


@pytest.mark.parametrize("line", RECORDED, ids=range(len(RECORDED)))
def test_permission_check_matches_recorded_results_of_the_etcd_interval_tree(line: str) -> None:
    grants, requests = line.split("|")
    merged = RangeSet((bytes.fromhex(start), as_bytes(end)) for start, end in map(split, grants.split()))
    for request in requests.split():
        wanted, verdict = request.split("=")
        key, end = map(bytes.fromhex, split(wanted))
        assert merged.covers(key, end) is (verdict == "1"), request


def split(text: str) -> list[str]:
    return text.split(":")
