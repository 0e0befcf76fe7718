"""WAL record framing is compared with protobuf and with WALs from etcd 3.7.1, and is tested with torn records."""

from __future__ import annotations

import mmap
import sys
from pathlib import Path

import pytest
from google_crc32c import extend
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.consensus.raft.wal_records import Entry, HardState, decode_entry, encode_entry, encode_hard_state
from pyetcd.pb import wal_pb2
from pyetcd.storage.wal_codec import (
    BadRecord,
    RecordDecoder,
    RecordEncoder,
    RecordType,
    WalRecord,
    find_records,
    length_field,
)
from pyetcd.storage.wal_reader import LogReplay, WalContents

TESTDATA = Path(__file__).parent / "testdata"
RECORDED = ["etcd-3.7.1-fresh.wal", "etcd-3.7.1-snapshot.wal"]


def records(data: bytes) -> list[WalRecord]:
    decoder = RecordDecoder(data)
    found = []
    while record := decoder.next():
        found.append(record)
    return found


def sample() -> tuple[bytes, int]:
    """Return a small WAL and the offset of its last record."""
    encoder = RecordEncoder()
    out = [encoder.record(RecordType.CRC), encoder.record(RecordType.METADATA, b"\x08\x01\x10\x02")]
    encoder.entries([Entry(2, n, 0, b"value %d" % n * 20) for n in range(3, 9)], out)
    start = len(b"".join(out))
    encoder.entries([Entry(2, 9, 0, bytes(range(1, 250)) * 5)], out)
    return b"".join(out), start


@pytest.mark.parametrize("name", RECORDED)
def test_decoding_and_reencoding_a_wal_written_by_etcd_reproduces_the_same_bytes(name: str) -> None:
    data = (TESTDATA / name).read_bytes()
    encoder = RecordEncoder()
    out: list[bytes] = []
    for record in records(data + bytes(4096)):
        if record.type == RecordType.ENTRY:
            encoder.entries([decode_entry(record.data)], out)
        else:
            out.append(encoder.record(RecordType(record.type), record.data))
    assert b"".join(out) == data and len(out) > 8


numbers = st.one_of(st.integers(0, 40000), st.integers(0, 2**63))
entries = st.builds(Entry, numbers, numbers, st.sampled_from([0, 0, 0, 1]), st.binary(max_size=600), st.none())
large = st.builds(Entry, numbers, numbers, st.just(0), st.integers(3900, 4200).map(bytes), st.none())


@given(st.lists(st.one_of(entries, large), max_size=8), st.integers(0, 2**32 - 1))
@settings(deadline=None)
def test_fast_encoder_matches_protobuf_for_both_small_and_large_entries(batch: list[Entry], crc: int) -> None:
    encoder = RecordEncoder(crc)
    out: list[bytes] = []
    encoder.entries(batch, out)
    expected = b""
    for entry in batch:
        data = encode_entry(entry)
        crc = extend(crc, data)
        message = wal_pb2.Record(type=2, crc=crc, data=data).SerializeToString()
        expected += length_field(len(message)) + message + bytes(-len(message) % 8)
    assert b"".join(out) == expected and encoder.crc == crc


@given(st.lists(st.tuples(st.integers(0, 2), st.sampled_from([0, 2**64 - 1]), numbers)), st.integers(0, 2**32 - 1))
def test_fast_hard_state_encoder_matches_the_general_encoder(states, crc):
    fast, general = RecordEncoder(crc), RecordEncoder(crc)
    for state in states:
        assert fast.hard_state(*state) == general.record(RecordType.STATE, encode_hard_state(HardState(*state)))


def test_entries_are_encoded_correctly_when_the_index_needs_one_more_varint_byte():
    for boundary in (1 << 7, 1 << 14, 1 << 21, 1 << 28):
        encoder, batch = RecordEncoder(), [Entry(2, boundary + step, 0, b"data") for step in range(-2, 3)]
        out = [encoder.record(RecordType.CRC)]
        for entry in batch:
            encoder.entries([entry], out)
        assert [record.data for record in records(b"".join(out))[1:]] == [encode_entry(entry) for entry in batch]


@given(st.lists(st.one_of(entries, large), max_size=8))
@settings(deadline=None)
def test_encoded_entries_round_trip(batch: list[Entry]) -> None:
    encoder = RecordEncoder()
    out = [encoder.record(RecordType.CRC)]
    encoder.entries(batch, out)
    data = b"".join(out)
    found = records(data)
    assert [decode_entry(record.data) for record in found[1:]] == batch
    assert found[-1].end == len(data) and found[-1].crc == encoder.crc


@given(st.integers(1, 3), st.lists(st.tuples(st.booleans(), st.integers(0, 1) | st.integers(100, 20000)), min_size=1))
@settings(deadline=None)
def test_replay_returns_every_entry_after_the_requested_index(after: int, shapes: list[tuple[bool, int]]) -> None:
    """The entries have increasing terms, and sizes near the varint length boundaries."""
    term, batch = 1, []
    for index, (next_term, size) in enumerate(shapes, start=1):
        term += next_term
        batch.append(Entry(term, index + 120, 0, bytes(size)))
    contents = WalContents([], base_index=120 + after)
    replay = LogReplay(contents, 120 + after)
    for entry in batch:
        replay.add_record(RecordType.ENTRY, encode_entry(entry))
    assert contents.entries == batch[after:]
    assert (contents.last_index, contents.last_term) == (batch[-1].index, batch[-1].term)


@given(st.lists(st.tuples(st.booleans(), st.sampled_from([0, 1, 1 << 63]), st.integers(0, (1 << 64) - 1)), min_size=1))
@settings(deadline=None)
def test_replay_keeps_each_hard_state_whichever_fields_change(shapes: list[tuple[bool, int, int]]) -> None:
    encoder, term, states = RecordEncoder(), 126, []
    for next_term, vote, commit in shapes:
        term += next_term
        states.append(HardState(term, vote, commit))
    data = encoder.record(RecordType.CRC) + b"".join(encoder.hard_state(*each) for each in states)
    replay = LogReplay(WalContents([]), 0)
    for record, state in zip(records(data)[1:], states, strict=True):
        replay.add_record(record.type, record.data)
        assert replay.contents.hard_state == state


def test_record_truncated_at_any_byte_is_reported_as_torn() -> None:
    data, start = sample()
    for cut in range(start + 1, len(data)):
        decoder = RecordDecoder(data[:cut])
        with pytest.raises(BadRecord) as caught:
            while decoder.next():
                pass
        assert caught.value.torn and caught.value.offset == start, cut


def test_wal_record_with_a_zeroed_tail_is_reported_as_a_torn_write() -> None:
    """A record that is entirely zeroed may instead be read as the end of the log."""
    data, start = sample()
    pad = data[start + 7] & 7
    for cut in range(start, len(data) - pad):
        decoder = RecordDecoder(data[:cut] + bytes(len(data) - cut + 4096))
        try:
            while decoder.next():
                pass
        except BadRecord as error:
            assert error.torn and error.offset == start, cut
        else:
            assert decoder.offset == start and cut == start


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can shrink a memory mapping")
def test_scanning_a_wal_segment_for_records_does_not_read_past_the_end_of_the_segment() -> None:
    """With Debian 12's Python, reading the unmapped memory after the segment crashes the process."""
    with mmap.mmap(-1, 2 * mmap.PAGESIZE, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS) as segment:
        segment.resize(mmap.PAGESIZE)
        for start in range(8):
            assert not any(list(find_records(segment, start, len(segment), kind)) for kind in RecordType)


def test_record_with_a_missing_sector_is_reported_as_torn() -> None:
    data, start = sample()
    for sector in range(start // 512 + 1, len(data) // 512):
        broken = data[: sector * 512] + bytes(512) + data[(sector + 1) * 512 :]
        decoder = RecordDecoder(broken + bytes(4096))
        with pytest.raises(BadRecord) as caught:
            while decoder.next():
                pass
        assert caught.value.torn and caught.value.offset == start


def test_flipped_bit_is_detected_and_not_treated_as_a_torn_write() -> None:
    """Intact records follow the flipped bit, so the WAL must not be truncated there."""
    data, start = sample()
    for position in range(start):
        for bit in (0x01, 0x80):
            broken = bytearray(data)
            broken[position] ^= bit
            decoder = RecordDecoder(bytes(broken) + bytes(4096))
            try:
                while decoder.next():
                    pass
            except BadRecord as error:
                assert not error.torn, (position, bit)
            else:
                assert is_harmless(data, bytes(broken), position)


def is_harmless(data: bytes, broken: bytes, position: int) -> bool:
    """Return whether a changed byte is harmless.

    Checksums do not cover padding, which has no content. They also do not cover a record's type, which the reader
    checks against the preceding records.
    """
    was, now = records(data), records(broken)
    type_bytes = {0 + 9} | {record.end + 9 for record in was}
    return [r[1:] for r in was] == [r[1:] for r in now] and (data[position] == 0 or position in type_bytes)


@pytest.mark.parametrize("size", [0, 1, 7, 8, 9, 4095, 2**40])
def test_wal_frame_header_encodes_the_record_size_and_the_padding_size(size: int) -> None:
    field = int.from_bytes(length_field(size), "little")
    assert field & (1 << 56) - 1 == size
    assert field >> 56 == ((0x80 | -size % 8) if size % 8 else 0)
