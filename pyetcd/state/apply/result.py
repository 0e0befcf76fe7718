"""The results of applying one request."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from pyetcd.errors import DiskFailure, EtcdError
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.compaction import Compaction
from pyetcd.state.mvcc.range_types import Change


def as_result(error: EtcdError) -> EtcdError:
    """Return ``error`` as the result of a log entry, or raise it if it is a DiskFailure.

    Every member computes the same result. A DiskFailure happens on only one member, which must stop, because it would
    otherwise skip an entry that the others have applied.
    """
    if isinstance(error, DiskFailure):
        raise error
    error.__traceback__ = error.__context__ = None  # A traceback would keep the entire batch in a cycle.
    return error


class ApplyResult:
    """The result of one applied request.

    Attributes:
        revision: The store's revision after this request, for the response header.
        body: The encoded response without its header field.
        changes: The changes for watchers, in sub-revision order. All changes belong to the same revision.
        compaction: The background work that removes old revisions, if the request started a compaction.
        within_quota: False if the request was applied but must return an error, because it exceeded the quota.
        returned: The number of keys that each Range operation returned. Set only for a read-only transaction.
    """

    __slots__ = ("body", "changes", "compaction", "returned", "revision", "within_quota")

    returned: list[int]

    def __init__(
        self, revision: int, body: bytes = b"", changes: Sequence[Change] = (), compaction: Compaction | None = None
    ) -> None:
        self.revision = revision
        self.body = body
        self.changes = changes
        self.compaction = compaction
        self.within_quota = True


class MembershipResult(ApplyResult):
    """The result of a membership change. ``members`` is the new member list, in ascending order of ID."""

    __slots__ = ("members",)

    def __init__(self, members: list[MemberInfo]) -> None:
        super().__init__(0)
        self.members = members


class LargeApplyResult(ApplyResult):
    """The result of an applied request whose response is too large to assemble in one step.

    The attribute ``body`` holds only the start of the response.

    Attributes:
        pieces: An iterator over the rest of the response.
        size: The total number of bytes that the iterator yields.
    """

    __slots__ = ("pieces", "size")

    def __init__(
        self, revision: int, body: bytes, changes: Sequence[Change], size: int, pieces: Iterator[bytes]
    ) -> None:
        super().__init__(revision, body, changes)
        self.size = size
        self.pieces = pieces


class SlicedWork:
    """The work of applying one large request in short steps (time slices), so that other requests are not blocked.

    Attributes:
        steps: A generator that applies the request. It yields None after each step, and finally yields the result.
            While the request is incomplete, reads see the previous state, and the caller must not apply another log
            entry. The caller must pass any EtcdError from the generator to ``as_result``.
        cleanup: Iterators that free the request's memory step by step. The caller must run them after it has handled
            the result.
        within_quota: Whether the request fits in the storage quota. As in etcd, a request that does not fit is still
            applied, but the client receives an error.
    """

    __slots__ = ("cleanup", "steps", "within_quota")

    def __init__(self, work: Callable[[SlicedWork], Iterator[ApplyResult | None]]) -> None:
        """Call ``work(self)`` to create ``self.steps``, the generator that applies a request in short steps.

        ``work`` receives this object so that the generator can append cleanup iterators to ``self.cleanup``.
        """
        self.cleanup: list[Iterator[None]] = []
        self.within_quota = True
        self.steps = work(self)
