"""Sorted and paginated range reads."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import repeat
from math import inf
from typing import Literal, NamedTuple, get_args

from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc

from .argument_validation import validate_int, validate_revision
from .key_codec import KeyCodec, Text
from .key_value_types import Item, to_item
from .rpc_methods import RANGE, Method
from .session import Namespace

Order = Literal[
    "key", "version", "create_revision", "mod_revision", "value",
    "-key", "-version", "-create_revision", "-mod_revision", "-value",
]  # fmt: skip
"""The field to sort by. A leading minus sign sorts in descending order."""
FIRST_PAGE, LARGEST_PAGE = 100, 5000  # keys
PAGE_BYTES = 1 << 20
TARGETS = {
    "key": rpc.RangeRequest.KEY,
    "version": rpc.RangeRequest.VERSION,
    "create_revision": rpc.RangeRequest.CREATE,
    "mod_revision": rpc.RangeRequest.MOD,
    "value": rpc.RangeRequest.VALUE,
}
UNPAGINATED_FIELDS = ("version", "value")  # etcd cannot resume a range read after a given version or value
_PAGE = Method(RANGE.path, lambda body: (RANGE.parse(body), len(body)))  # ByteSize() would encode the page again.


class Selection(NamedTuple):
    """The sort order and limit of a range read. A ``limit`` of None selects all items."""

    limit: int | None = None
    order: Order = "key"

    @property
    def field(self) -> str:
        return self.order.removeprefix("-")

    @property
    def is_descending(self) -> bool:
        return self.order.startswith("-")

    def request(self, names: KeyCodec, prefix: Text) -> rpc.RangeRequest:
        """Return the Range request for the keys under ``prefix``.

        The ``names`` argument is the KeyCodec that prepends the client's namespace to the prefix. For example, in the
        namespace "app/", the prefix "jobs/" selects the keys under "app/jobs/".

        Raises ValueError if ``self.order`` is unknown or ``self.limit`` is out of range. Raises TypeError if
        ``self.limit`` is not an integer, or if ``prefix`` is neither a string nor a bytes-like object.
        """
        if self.order not in get_args(Order):
            raise ValueError(
                f"invalid 'order' argument: a valid order is one of {', '.join(get_args(Order))}, not {self.order!r}"
            )
        key, end = names.prefix_range(prefix)
        limit = 0 if self.limit is None else validate_int(self.limit, "limit", minimum=1)
        request = rpc.RangeRequest(key=key, range_end=end, limit=limit)
        if self.order != "key":  # etcd returns keys in ascending order by default
            request.sort_target = TARGETS[self.field]
            request.sort_order = rpc.RangeRequest.DESCEND if self.is_descending else rpc.RangeRequest.ASCEND
        return request


class RangePaginator:
    """Reads the items of a range in order, all at the same revision.

    The page size adapts to the size of the items, so that both many small items and a few large items are read quickly.
    """

    def __init__(
        self,
        space: Namespace,
        prefix: Text,
        revision: int = 0,
        keys_only: bool = False,
        selection: Selection = Selection(),  # noqa: B008  # Selection is immutable
    ) -> None:
        self.revision = validate_revision(revision)
        self._session, self._names = space
        self._selection = selection
        self._request = selection.request(space.names, prefix)
        self._request.keys_only = bool(keys_only)
        self._left = selection.limit or inf
        self._size = inf if selection.field in UNPAGINATED_FIELDS else FIRST_PAGE
        self._more = True

    async def next_page(self, *, background: bool = False) -> Iterator[Item] | None:
        """Return the next page of items, or None after the last page.

        Raises Compacted if the server has compacted ``self.revision``, at which all pages are read. Raises another
        EtcdError if the request fails for any other reason.
        """
        pairs: Sequence[kv.KeyValue] = ()
        while self._more and not pairs:
            limit = min(self._size, self._left)
            self._request.limit = 0 if limit == inf else int(limit)
            self._request.revision = self.revision
            response, size = await self._session.call(_PAGE, self._request, background=background)
            self.revision = self.revision or response.header.revision
            pairs = self._consume_page(response, size)
        # A list of all items would make the garbage collector run, even if the caller keeps none of them.
        return map(to_item, pairs, repeat(self._names)) if pairs else None

    def _consume_page(self, response: rpc.RangeResponse, size: int) -> Sequence[kv.KeyValue]:
        """Return the items to deliver from one Range response, and prepare the request for the next page, if any.

        If the items are sorted by revision, the page may end partway through the items of one revision. The method then
        leaves out the items of that revision, and the next page reads them again.
        """
        pairs: Sequence[kv.KeyValue] = response.kvs
        self._more = response.more and len(pairs) < self._left
        if self._more:
            self._size = max(1, min(LARGEST_PAGE, PAGE_BYTES * len(pairs) // size))
            pairs = self._prepare_next_page(pairs)
        self._left -= len(pairs)
        return pairs

    def _prepare_next_page(self, pairs: Sequence[kv.KeyValue]) -> Sequence[kv.KeyValue]:
        """Set up the request for the next page, and return the items to deliver from the current page.

        If the items are sorted by key, all items are delivered, and the next page starts after the last key.

        If the items are sorted by revision, a page can end among items that share a revision. For example, a page with
        the revisions [5, 6, 7, 7] may lack a third item with revision 7. Only the items with revisions 5 and 6 are
        delivered, and the next page starts at revision 7.
        """
        last, field, is_descending = pairs[-1], self._selection.field, self._selection.is_descending
        if field == "key":
            if is_descending:
                self._request.range_end = last.key
            else:
                self._request.key = last.key + b"\0"
            return pairs
        revision = getattr(last, field)
        setattr(self._request, f"{'max' if is_descending else 'min'}_{field}", revision)
        complete = [pair for pair in pairs if getattr(pair, field) != revision]
        if not complete:  # one revision fills the page, so only a larger page can make progress
            self._size = 2 * len(pairs)
        return complete
