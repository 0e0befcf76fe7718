"""A fast path for Kubernetes writes: put a key if its mod revision matches, and otherwise get the key.

The transaction is parsed directly from its bytes and executed in one step. The general path (txn.py) gives the same
result and handles every other transaction. The tests run both paths. The fast path takes 14 µs, and the general path
takes 45 µs (`make micro`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.errors import LeaseNotFound
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import read_varint, varint
from pyetcd.state.apply.kv import KVApplier
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.mvcc.key_value_codec import mod_of

_MOD_OF_KEY: Final = b"\x10\x02\x1a"  # the start of a Compare: target MOD and the key's tag (EQUAL is omitted)
_SHORTEST: Final = 26  # the size of such a transaction with a one-byte key and value
_LONGEST_KEY: Final = 100  # so that lengths take one byte
_LONGEST_NUMBER: Final = 9  # the maximum size of a non-negative varint
_TOO_LONG: Final = 1 << 62
_SUCCESS_HEADS: Final = [  # indexed by the size of the revision's varint, which has at most ten bytes
    b"\x10\x01\x1a" + bytes((size + 5, 0x12, size + 3, 0x0A, size + 1, 0x18)) for size in range(11)
]


class CompareAndPut:
    """A compare-and-swap transaction on one key.

    If the key has the expected mod revision, the transaction writes the key. Otherwise, the transaction reads the key.

    An instance can be used in place of a TxnRequest. Its properties ``compare``, ``success`` and ``failure`` decode the
    original request on each access.
    """

    __slots__ = ("_body", "expected", "key", "lease", "value")

    def __init__(self, body: bytes, key: bytes, expected: int, value: bytes, lease: int) -> None:
        self._body = body
        self.key = key
        self.expected = expected
        self.value = value
        self.lease = lease

    @property
    def compare(self) -> Sequence[rpc.Compare]:
        return rpc.TxnRequest.FromString(self._body).compare

    @property
    def success(self) -> Sequence[rpc.RequestOp]:
        return rpc.TxnRequest.FromString(self._body).success

    @property
    def failure(self) -> Sequence[rpc.RequestOp]:
        return rpc.TxnRequest.FromString(self._body).failure

    def write(self, applier: KVApplier) -> ApplyResult:
        """Execute the transaction.

        If the compare succeeds but the put's lease does not exist, raise LeaseNotFound and change nothing.
        """
        store, key, lease = applier.store, self.key, self.lease
        found = store.live.get(key)
        if (0 if found is None else mod_of(found)) != self.expected:
            applier.operations.ranges += 2
            found = None if applier.skips_ranges else store.get(key)
            return ApplyResult(store.revision, _encode_failure(varint(store.revision), found))
        if lease and lease not in applier.lessor:
            raise LeaseNotFound
        change = store.put(key, self.value, lease)
        applier.attach(key, lease)
        operations = applier.operations
        operations.puts += 1
        operations.put_bytes += len(key) + len(self.value)
        operations.ranges += 1  # the compare counts as a range; etcd does not count a single operation as a transaction
        return ApplyResult(store.revision, _encode_success(varint(store.revision)), (change,))


def _encode_success(revision: bytes) -> bytes:
    """Encode the TxnResponse for a successful compare, without the top-level response header.

    The response contains one PutResponse, which has its own header with only the revision.
    """
    return _SUCCESS_HEADS[len(revision)] + revision


def _encode_failure(revision: bytes, found: bytes | None) -> bytes:
    """Encode the TxnResponse for a failed compare, without the top-level response header.

    The response contains one RangeResponse, which is the result of reading the key.

    Args:
        revision: The store's revision as a varint.
        found: The key's encoded KeyValue, or None if the key does not exist.
    """
    response = b"\x0a" + bytes((len(revision) + 1,)) + b"\x18" + revision
    if found is not None:
        response += found + b"\x20\x01"
    op = b"\x0a" + varint(len(response)) + response
    return b"\x1a" + varint(len(op)) + op


def parse(body: bytes) -> CompareAndPut | None:
    """Parse ``body`` if it is a compare-and-put transaction in the standard encoding. Otherwise, return None."""
    if len(body) < _SHORTEST or body[0] != 0x0A or body[2:5] != _MOD_OF_KEY or not 0 < body[5] <= _LONGEST_KEY:
        return None
    size = body[5]
    key = body[6 : 6 + size]
    at = 6 + size
    compare_end = 2 + body[1]
    get = b"\x1a%c\x0a%c\x0a%c%b" % (size + 4, size + 2, size, key)
    put_end = len(body) - len(get)
    if body[1] > 0x7F or not at + 1 < compare_end < put_end or not body.endswith(get) or body[at] != 0x30:
        return None
    expected = _read_exact_varint(body, at + 1, compare_end)
    if expected is None or body[compare_end] != 0x12:
        return None
    return _parse_put(body, compare_end + 1, put_end, key, expected)


def _parse_put(body: bytes, at: int, end: int, key: bytes, expected: int) -> CompareAndPut | None:
    """Parse the success branch of the encoded transaction ``body``, and return the transaction as a CompareAndPut.

    The branch must be a put of ``key`` with only a value and an optional lease. Otherwise, the result is None.

    Args:
        at, end: The start and end offsets in ``body`` of the branch's length-prefixed operation.
        expected: The mod revision that the transaction's compare requires.
    """
    op_size, at = _read_length(body, at)
    if at + op_size != end or body[at] != 0x12:
        return None
    put_size, at = _read_length(body, at + 1)
    value_at = at + 2 + len(key)
    if at + put_size != end or value_at >= end or body[value_at] != 0x12:
        return None
    if body[at] != 0x0A or body[at + 1] != len(key) or body[at + 2 : value_at] != key:
        return None
    value_size, value_at = _read_length(body, value_at + 1)
    value_end = value_at + value_size
    if value_end == end:
        return CompareAndPut(body, key, expected, body[value_at:end], 0)
    lease = _read_exact_varint(body, value_end + 1, end) if value_end < end and body[value_end] == 0x18 else None
    return None if lease is None else CompareAndPut(body, key, expected, body[value_at:value_end], lease)


def _read_length(body: bytes, at: int) -> tuple[int, int]:
    """Decode the one-byte or two-byte varint at offset ``at``, and return its value and the offset that follows.

    If the varint has more than two bytes, the returned value is _TOO_LONG.
    """
    low, high = body[at], body[at + 1]
    if low < 0x80:
        return low, at + 1
    return (low & 0x7F | high << 7, at + 2) if high < 0x80 else (_TOO_LONG, at)


def _read_exact_varint(body: bytes, at: int, end: int) -> int | None:
    """Decode ``body[at:end]`` as exactly one varint, or return None if the bytes are not one varint.

    Also return None for a varint of more than nine bytes, because such a varint may encode a negative number.
    """
    if not at < end <= at + _LONGEST_NUMBER or body[end - 1] > 0x7F:
        return None
    number, after = read_varint(body, at)
    return number if after == end else None
