"""Choose keys, values and revisions at the boundaries where storage engines go wrong."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from random import Random

from google.protobuf.text_encoding import CEscape
from pyetcd.grpc_client.key_ranges import prefix_range_end
from pyetcd.pb.kv_pb2 import KeyValue

from ..differential.random_values import RandomValues, StoreModel


def _objects(*names: str) -> tuple[bytes, ...]:
    return tuple(f"/registry/{name}".encode() for name in names)


def _roles(*names: str) -> tuple[bytes, ...]:
    """Return the keys of RBAC roles, whose names can have any character except "/" and "%"."""
    return _objects(*(f"roles/n/{name}" for name in names))


FEW_OBJECTS = _objects("pods/n/a", "pods/n/ab", "pods/n/b", "pods/o/a")
NEIGHBORING_OBJECTS = _objects(
    *("pods/n/a", "pods/n/a-1", "pods/n/a.b", "pods/n/a10", "pods/n/a2", "pods/n-1/a", "pods/n0/a", "pods/nn/a"),
    *("pods.example.com/pods/n/a", "podtemplates/n/a", "events/n/a", f"pods/n/{'a' * 252}1", f"pods/n/{'a' * 252}2"),
)
SPECIAL_OBJECTS = _roles("a", "A", "a ", "a_b", "a-b", "a:b", "a\\b", "a'b", "a*", "a$#", "\xe1", "a\U0001f511")
PATTERN_KEYS = (b"k", b"K", b"k ", b"k_", b"k_a", b"kxa", b"k%", b"k\\", b"k*", b"k[x]", b"k'", "k\xe1".encode())
BINARY_KEYS = (
    b"\0",
    b"k",
    b"k\0",
    b"k\0\0",
    b"k\0a",
    b"k\n",
    b"k\x7f",
    b"k\x80",
    b"k\xff",
    b"k\xff\xff",
    b"l",
    b"\xff",
)
PATH_KEYS = (b"/", b"/k", b"k", b"k/", b"k//", b"k/a", b"k/a/b", b"k0", b"k10", b"k2", b"k" * 2100, b"k" * 2101)
FEW_KEYS = (b"k", b"k1", b"k2", b"l")

VALUES = (b"v", b"v", b"V", b"v ", b"9", b"10", b"k8s\0\n\xff\x80", b"\0", b"v\0", b'{"a": "\\"}', b"tombstone")
LEASE_IDS = (1, 2, 2**32 + 1, 2**63 - 1)
SIZES = (127, 128, 255, 256, 4096, 8193)
LARGE_SIZES = (32768, 65535, 65536, 131073, 524289, 1048577, 1572864 - 1024)
"""The limits of common column types and databases. The last size is just below etcd's request size limit."""


@dataclass
class ObservedStore(StoreModel):
    """The state of the reference server. ``leases`` has the variables that hold server-chosen lease IDs."""

    pairs: dict[bytes, KeyValue] = field(default_factory=dict)
    mod_revisions: dict[bytes, set[int]] = field(default_factory=dict)  # every revision that a key has had
    permissions: list[str] = field(default_factory=list)
    leases: list[str] = field(default_factory=list)

    def pair(self, key: bytes) -> KeyValue:
        return self.pairs.get(key, KeyValue())


def quote(data: bytes) -> str:
    if len(data) > 20 and len(set(data)) == 1:
        return f"{quote(data[:1])}*{len(data)}"
    return f'"{CEscape(data, as_utf8=False)}"'


class BoundaryValues(RandomValues):
    """The random values of one move.

    The draws do not depend on the store, so a move keeps its keys when the moves before it are removed.
    """

    model: ObservedStore

    def __init__(self, random: Random, model: ObservedStore, keys: Sequence[bytes]) -> None:
        super().__init__(random, model)
        self.keys = keys
        self.latest_key = random.choice(keys)

    def choose_key(self) -> bytes:
        if self.chance(0.75):
            self.latest_key = self.random.choice(self.keys)
        return self.latest_key

    def key(self) -> str:
        return quote(self.choose_key())

    def range_end(self) -> str:
        key, other = self.latest_key, self.random.choice(self.keys)
        later = self.random.choice([each for each in self.keys if each >= key])
        prefix_end = prefix_range_end(key)
        ends = (prefix_end, prefix_end, b"\0", b"\0", key + b"\0", later, later, later + b"\0", other)
        return quote(self.random.choice(ends))

    def value(self) -> str:
        return '""' if self.chance(0.1) else self.nonempty_value()

    def nonempty_value(self) -> str:
        return f'"x"*{self.random.choice(SIZES)}' if self.chance(0.08) else quote(self.random.choice(VALUES))

    def revision(self) -> int:
        now, compacted, pair = self.model.revision, self.model.compacted, self.model.pair(self.latest_key)
        edges = (now, compacted, pair.mod_revision or now - 2, pair.create_revision or now - 4)
        near_edge = self.random.choice(edges) + self.random.choice((-1, 0, 0, 1))
        return max(1, self.random.choice((near_edge, near_edge, self.retained_revision())))

    def retained_revision(self) -> int:
        return max(1, self.model.compacted, self.model.revision - self.random.choice((0, 1, 2, 3, 5, 9, 20, 10_000)))

    def lease(self) -> str:
        return str(self.random.choice(LEASE_IDS))
