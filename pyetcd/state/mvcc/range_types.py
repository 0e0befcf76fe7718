"""The store's query and result types. Their names and values follow RangeRequest and RangeResponse."""

from __future__ import annotations

from typing import Final

from pyetcd.errors import InvalidSortOption
from pyetcd.state.mvcc.response_chunks import Rope

ORDER_NONE: Final = 0
ORDER_ASCEND: Final = 1
ORDER_DESCEND: Final = 2
TARGET_KEY: Final = 0
TARGET_VERSION: Final = 1
TARGET_CREATE: Final = 2
TARGET_MOD: Final = 3
TARGET_VALUE: Final = 4


class Query:
    """The parameters of a RangeRequest, in the form that the store uses.

    ``end`` is b"" for a single key, b"\\0" for all keys from ``key`` on, or else the exclusive end of the interval.
    ``plain`` is true if the query uses the default order, has no filter and returns values.
    """

    __slots__ = (
        "count_only",
        "end",
        "key",
        "keys_only",
        "limit",
        "max_create",
        "max_mod",
        "min_create",
        "min_mod",
        "order",
        "plain",
        "revision",
        "target",
    )

    def __init__(
        self,
        key: bytes,
        end: bytes = b"",
        limit: int = 0,
        revision: int = 0,
        order: int = 0,
        target: int = 0,
        keys_only: bool = False,
        count_only: bool = False,
        min_mod: int = 0,
        max_mod: int = 0,
        min_create: int = 0,
        max_create: int = 0,
    ) -> None:
        self.key = key
        self.end = end
        self.limit = limit
        self.revision = revision
        self.order = order
        self.target = target
        self.keys_only = keys_only
        self.count_only = count_only
        self.min_mod = min_mod
        self.max_mod = max_mod
        self.min_create = min_create
        self.max_create = max_create
        self.plain = not (order or target or keys_only or min_mod or max_mod or min_create or max_create)

    def check(self) -> None:
        """Raise InvalidSortOption if the sort order or the sort target is unknown."""
        if not (0 <= self.order <= ORDER_DESCEND and 0 <= self.target <= TARGET_VALUE):
            raise InvalidSortOption

    @property
    def filtered(self) -> bool:
        return bool(self.min_mod or self.max_mod or self.min_create or self.max_create)

    @property
    def explicit_order(self) -> bool:
        """True if the query explicitly requests a sort order other than ascending by key.

        Such a query must read and sort all entries before it applies its limit.
        """
        return self.order != ORDER_NONE and not (self.target == TARGET_KEY and self.order == ORDER_ASCEND)


class RangeResult:
    """The result of a Range.

    Attributes:
        kvs: The KeyValues, each encoded as a length-delimited protobuf field.
        returned: The number of entries in ``kvs``.
        more: Whether the limit has excluded any entries.
        count: The total number of keys in the requested key range, regardless of the limit.
        revision: The store's revision at the time of the read.
    """

    __slots__ = ("count", "kvs", "more", "returned", "revision")

    def __init__(self, kvs: Rope, returned: int, more: bool, count: int, revision: int) -> None:
        self.kvs = kvs
        self.returned = returned
        self.more = more
        self.count = count
        self.revision = revision


class Change:
    """A change to one key in a revision.

    Attributes:
        kv: The KeyValue as a length-delimited protobuf field. For a delete, the KeyValue has only the key and
            mod_revision.
        prev: The key's KeyValue before the transaction, in the same encoding. The value is None if the key did not
            exist, or if its previous version has been compacted. In the result of a write, it can be a reference,
            which ``Index.with_value`` resolves.
        created: True for a put whose create_revision equals its mod_revision. A created key can still have a ``prev``
            value, if one transaction deleted the key and put it again. As in etcd, the watch event for a created key
            omits prev_kv even in that case.
    """

    __slots__ = ("created", "deleted", "key", "kv", "prev")

    def __init__(self, deleted: bool, key: bytes, kv: bytes, prev: bytes | None, created: bool) -> None:
        self.deleted = deleted
        self.key = key
        self.kv = kv
        self.prev = prev
        self.created = created

    def __repr__(self) -> str:
        return f"Change({'DELETE' if self.deleted else 'PUT'} {self.key!r}, created={self.created})"
