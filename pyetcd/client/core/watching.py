"""A watch that resumes after a lost connection, a failed member or an expired auth token."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection
from contextlib import suppress
from math import inf

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .argument_validation import validate_int, validate_seconds
from .failures import KNOWN, TOKEN_EXPIRED, ClientClosed, to_client_error, watch_rejection
from .key_codec import Range
from .key_value_types import Change, to_change
from .restore_detection import Fingerprint, Position, history_differs, history_lacks, position_of
from .rpc_methods import WATCH
from .session import PAUSE, Namespace
from .transport import CallFailed, WatchResponses

HANDOVER_SECONDS = 0.001  # A caller whose time is up waits in such steps for the responses that have already arrived.


class ResumingWatch:
    """A watch that delivers each change in a key range exactly once and in order, even across reconnections.

    It raises Compacted if it detects that the cluster was restored. The caller must then read the keys again, and
    create a new watch.

    Args:
        space: The client's session and key prefix.
        keys: The key range to watch.
        after: The revision or change after which the watch starts, or None to start with the next change.
        previous: Whether each change includes the key's previous item.
        rereads: Whether the caller recovers from Compacted by itself, so that a server that is behind the watch may
            count as restored without further proof.
        known: A function that returns the caller's copy of the keys, which makes the check for a restore stricter.
    """

    def __init__(
        self,
        space: Namespace,
        keys: Range,
        *,
        after: int | Change | None = None,
        previous: bool = False,
        rereads: bool = False,
        known: Callable[[], Collection[Fingerprint]] | None = None,
    ) -> None:
        self._session, self._names = space
        self.transport = space.session.transport
        self._keys, self._previous = keys, bool(previous)
        self._last: Position | None = None
        self._skipped_through: Position | None = None  # The caller already has the start of the first revision.
        if isinstance(after, Change):
            if after._prefix not in (None, self._names.prefix):
                raise ValueError(
                    f"after is a change from a client with the prefix {after._prefix!r}, but this client has the "
                    f"prefix {self._names.prefix!r}. Pass after=change.revision instead"
                )
            self._last = self._skipped_through = position_of(after)
            after = after.revision - 1
        # The first revision that has not been delivered completely. 0 means the store's next revision.
        self._next = 0 if after is None else validate_int(validate_int(after, "after") + 1, "after")
        self._stream: WatchResponses | None = None
        self._unread: deque[Change] = deque()
        self._closed = False
        self._rereads, self._known = rereads, known
        self._connections = 0
        self._connected_at = 0.0
        self._server_is_behind = self._needs_restore_check = self._is_restored = False
        self._token_may_be_expired = False  # before 3.5.5, etcd reports an expired token as "permission denied"
        self._in_background = False  # whether a background task reads, because a caller has set a timeout

    async def open(self) -> None:
        """Create the watch on the server, so that no later change is missed.

        Raises:
            Compacted: If the server's first response says that the start revision has been compacted, or if the
                cluster no longer has the revision or change in ``after``.
            Unavailable: If no member responds in time.
            EtcdError: If the server rejects the watch for another reason, such as a missing permission.
        """
        await self._connect(background=False)
        try:
            with suppress(errors.Unavailable):  # The first read repeats the check.
                await self._check_history()  # Later, new writes could hide that the server was behind.
        except BaseException:
            self._cancel_stream()
            raise

    async def _connect(self, background: bool) -> None:
        self._token_may_be_expired = self._session.has_credentials
        self._stream = await self._session.open(WATCH, self._request(), self._accept, background=background)
        if self._closed:
            self._stream.cancel()

    def close(self) -> None:
        """Cancel the watch, and interrupt any call to ``next()`` that is waiting for events."""
        self._closed = True
        self._cancel_stream()

    def _cancel_stream(self) -> None:
        stream = self._stream
        if stream is not None and not self._session.is_inherited:
            stream.cancel()

    @property
    def is_within_response(self) -> bool:
        return bool(self._unread)

    async def next(self, timeout: float | None = None) -> Change | None:
        """Wait for the next change and return it. Return None if the watch was closed.

        Raises TimeoutError if no change arrives within ``timeout`` seconds. The watch then stays open, and no change is
        lost. Raises EtcdError if the watch fails, for example after a compaction.
        """
        deadline = inf
        if timeout is not None:
            self._in_background = True
            deadline = self.transport.now() + validate_seconds(timeout, "timeout")
        while True:
            try:
                return self._unread.popleft()
            except IndexError:
                pass
            if not await self._wait_for_changes(deadline):
                return None

    async def _wait_for_changes(self, deadline: float) -> bool:
        """Wait for changes. Return False if the watch has ended.

        Raises TimeoutError if no change arrives before ``deadline``. Raises EtcdError if the server rejects or cancels
        the watch, for example after a compaction.
        """
        if not self._in_background:
            return await self._fetch()
        seconds = max(deadline - self.transport.now(), HANDOVER_SECONDS if self._may_have_responses() else 0.0)
        try:
            return await self.transport.run_shared(self, self._fetch, seconds)
        except ClientClosed:
            return False
        except TimeoutError:
            if self._may_have_responses() or self._unread:
                return True
            raise

    def _may_have_responses(self) -> bool:
        stream = self._stream
        return not (stream is None or self._session.is_inherited or self._needs_restore_check or stream.is_drained)

    async def _fetch(self) -> bool:
        if self._unread:  # The previous fetch has ended since the caller looked.
            return True
        changes = await self.next_batch()
        self._unread.extend(changes)
        return bool(changes)

    async def next_batch(self) -> list[Change]:
        """Return the changes of one or more complete revisions, or an empty list if the watch has ended."""
        while not self._closed:
            try:
                if changes := await self._read():
                    return changes
            except errors.Unavailable:
                continue  # every member was already retried for several seconds
            except ClientClosed:
                break
        return []

    async def _read(self) -> list[Change]:
        """Read one watch response and return its changes. Return an empty list if the connection is lost.

        After a lost connection, the next call first reopens the watch. Raises EtcdError if reopening fails, or if the
        server cancels the watch.
        """
        if self._stream is None:
            await self._connect(background=True)
        assert self._stream is not None
        self._session.check_not_forked()
        await self._check_history()
        try:
            return self._changes(WATCH.parse(await self._stream.read()))
        except CallFailed:
            self._stream = None
            if not self._closed and self.transport.now() < self._connected_at + PAUSE:  # avoids a busy loop
                await self.transport.pause(PAUSE)
            return []

    @property
    def _revision_seen(self) -> int:
        return self._next - 1 if self._skipped_through is None else self._skipped_through.write.revision

    async def _check_history(self) -> None:
        """Raise Compacted if the cluster was restored. Raises Unavailable if the check must be repeated."""
        if self._needs_restore_check and (self._is_restored or await self._was_restored()):
            self._is_restored = True
            self._cancel_stream()
            raise errors.Compacted(
                f"the server no longer has the history up to revision {self._revision_seen}, probably because the "
                "cluster was restored from a backup. Read the keys again, and start a new watch"
            )
        self._needs_restore_check = False

    async def _was_restored(self) -> bool:
        space = Namespace(self._session, self._names)
        if self._known is not None:
            with suppress(errors.EtcdError):
                return await history_differs(space, self._keys, self._revision_seen, self._known())
        if self._rereads or (self._last is None and not self._server_is_behind):
            return self._server_is_behind
        try:
            return await history_lacks(space, self._keys, self._revision_seen, self._last)
        except errors.EtcdError as error:
            if isinstance(error, errors.Unavailable) and not isinstance(error, errors.DiskFailure | errors.Fenced):
                raise
            return False  # A repeated read would fail too. The watch reports a compaction or a denial that affects it.

    def _request(self) -> rpc.WatchRequest:
        key, end = self._keys
        create = rpc.WatchCreateRequest(
            key=key, range_end=end, start_revision=self._next, progress_notify=True, prev_kv=self._previous
        )
        return rpc.WatchRequest(create_request=create)

    def _accept(self, response: rpc.WatchResponse) -> None:
        """Check the first response of the watch stream.

        Raises Compacted if the start revision has been compacted, and CallFailed if the server rejects the watch for
        another reason.
        """
        if response.canceled:
            raise (
                compacted_error(response)
                if response.compact_revision
                else self._rejection_error(response.cancel_reason)
            )
        self._connections += 1
        self._connected_at = self.transport.now()
        self._server_is_behind = response.header.revision < self._revision_seen
        self._needs_restore_check = self._server_is_behind or self._connections > 1 or self._last is not None
        self._next = self._next or response.header.revision + 1

    def _rejection_error(self, reason: str) -> CallFailed:
        """Return the error for a watch that the server rejected with ``reason``.

        Before 3.5.5, etcd reports an expired auth token as "permission denied". If the client has credentials, this
        method therefore converts "permission denied" to an expired-token error, so that the client authenticates again.
        The conversion happens at most once per call to ``open``.
        """
        failure = watch_rejection(reason)
        if self._token_may_be_expired and KNOWN.get(failure.text) is errors.PermissionDenied:
            self._token_may_be_expired = False
            return watch_rejection(TOKEN_EXPIRED)
        return failure

    def _changes(self, response: rpc.WatchResponse) -> list[Change]:
        """Return the changes in a watch response. Raises EtcdError if the server has canceled the watch.

        The first response of a stream is handled by ``_accept`` instead.
        """
        if response.canceled:
            self._stream = None
            raise (
                compacted_error(response)
                if response.compact_revision
                else to_client_error(watch_rejection(response.cancel_reason))
            )
        if not response.events:  # Resume after a progress notification, because older revisions may be compacted.
            if response.header.revision >= self._next:
                self._next = response.header.revision + 1
                if self._skipped_through is not None:  # That change is outside the keys, and can become outdated.
                    self._last = self._skipped_through = None
            return []
        changes = [to_change(event, self._names) for event in response.events]
        self._next, self._last = changes[-1].revision + 1, position_of(changes[-1])
        skipped, self._skipped_through = self._skipped_through, None
        if skipped is not None and skipped in (positions := [position_of(each) for each in changes]):
            return changes[positions.index(skipped) + 1 :]
        return changes


def compacted_error(response: rpc.WatchResponse) -> errors.Compacted:
    """Return the Compacted error for a watch that missed events because of a compaction.

    The error has the same message that etcd sends for a read of a compacted revision.
    """
    error = errors.Compacted("etcdserver: mvcc: required revision has been compacted")
    error.revision = response.compact_revision
    return error
