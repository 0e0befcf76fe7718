"""A watch that resumes after a lost connection, a failed member or an expired auth token."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection
from contextlib import suppress

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .argument_validation import validate_int, validate_seconds
from .failures import KNOWN, TOKEN_EXPIRED, ClientClosed, to_client_error, watch_rejection
from .key_codec import Range
from .key_value_types import Change, to_change
from .restore_detection import Fingerprint, history_differs
from .rpc_methods import WATCH
from .session import PAUSE, Namespace
from .transport import CallFailed, WatchResponses

HANDOVER_SECONDS = 0.001  # A caller whose time is up waits in such steps for the responses that have already arrived.


class ResumingWatch:
    """A watch that delivers each change in a key range exactly once and in order, even across reconnections.

    Args:
        space: The client's session and key prefix.
        keys: The key range to watch.
        after: The revision after which the watch starts, or None to start with the next change.
        previous: Whether each change includes the key's previous item.
        detect_restore: Whether to raise Compacted if the watch connects to a server that is behind it, as after a
            restore. The caller must then read the keys again and create a new watch.
        known: A function that returns the caller's copy of the keys. With it, ``detect_restore`` also finds a restored
            server whose revision has caught up.
    """

    def __init__(
        self,
        space: Namespace,
        keys: Range,
        *,
        after: int | None = None,
        previous: bool = False,
        detect_restore: bool = False,
        known: Callable[[], Collection[Fingerprint]] | None = None,
    ) -> None:
        self._session, self._names = space
        self.transport = space.session.transport
        self._keys, self._previous = keys, bool(previous)
        # The first revision that has not been delivered yet. 0 means the store's next revision.
        self._next = 0 if after is None else validate_int(validate_int(after, "after") + 1, "after")
        self._stream: WatchResponses | None = None
        self._unread: deque[Change] = deque()
        self._closed = False
        self._detect_restore, self._known = detect_restore, known
        self._connections = 0
        self._connected_at = 0.0
        self._server_is_behind = self._needs_restore_check = False
        self._token_may_be_expired = False  # before 3.5.5, etcd reports an expired token as "permission denied"
        self._in_background = False  # whether a background task reads, because a caller has set a timeout

    async def open(self, *, background: bool = False) -> None:
        """Create the watch on the server, so that no later change is missed.

        Raises:
            Compacted: If the server's first response says that the start revision has been compacted.
            Unavailable: If no member responds in time.
            EtcdError: If the server rejects the watch for another reason, such as a missing permission.
        """
        self._token_may_be_expired = self._session.has_credentials
        self._stream = await self._session.open(WATCH, self._request(), self._accept, background=background)
        if self._closed:
            self._stream.cancel()

    def close(self) -> None:
        """Cancel the watch, and interrupt any call to ``next()`` that is waiting for events."""
        self._closed = True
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
        self._in_background |= timeout is not None
        deadline = self.transport.now() + validate_seconds(timeout, "timeout")
        while True:
            with suppress(IndexError):
                return self._unread.popleft()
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
            await self.open(background=True)
        assert self._stream is not None
        self._session.check_not_forked()
        if self._needs_restore_check and await self._was_restored():
            self._stream.cancel()
            raise errors.Compacted(f"the server no longer has revision {self._next - 1}. Read the keys again")
        self._needs_restore_check = False
        try:
            return self._changes(WATCH.parse(await self._stream.read()))
        except CallFailed:
            self._stream = None
            if not self._closed and self.transport.now() < self._connected_at + PAUSE:  # avoids a busy loop
                await self.transport.pause(PAUSE)
            return []

    async def _was_restored(self) -> bool:
        if self._known is not None:
            with suppress(errors.EtcdError):
                space = Namespace(self._session, self._names)
                return await history_differs(space, self._keys, self._next - 1, self._known())
        return self._server_is_behind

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
        self._server_is_behind = response.header.revision + 1 < self._next
        self._needs_restore_check = self._detect_restore and (self._server_is_behind or self._connections > 1)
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
        if response.events:
            self._next = response.events[-1].kv.mod_revision + 1
        else:  # a progress notification: resume after its revision, because older revisions may be compacted
            self._next = max(self._next, response.header.revision + 1)
        return [to_change(event, self._names) for event in response.events]


def compacted_error(response: rpc.WatchResponse) -> errors.Compacted:
    """Return the Compacted error for a watch that missed events because of a compaction.

    The error has the same message that etcd sends for a read of a compacted revision.
    """
    error = errors.Compacted("etcdserver: mvcc: required revision has been compacted")
    error.revision = response.compact_revision
    return error
