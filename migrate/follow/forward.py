"""Forward client writes from the mirror to the source, and query the source's revision for linearizable reads."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

import grpc
from pyetcd.remote_cluster.client import ELSEWHERE, ClusterClient, details
from pyetcd.remote_cluster.error_tracker import described
from pyetcd.remote_cluster.leases import KEEP_ALIVE

UNAVAILABLE = 14
OnAnswer = Callable[[bytes, int, str], object]
OnRevision = Callable[[int, str], object]


class Forward:
    """Forwards each request exactly once, because only the client knows whether a retry is safe."""

    def __init__(self, source: ClusterClient) -> None:
        self.source = source

    def send(self, path: str, message: bytes, answered: OnAnswer) -> Callable[[], None]:
        """Forward a request, and return a function that cancels it.

        ``answered`` is called on an arbitrary thread with (body, 0, "") or (b"", code, text).
        """
        if path == KEEP_ALIVE:
            threading.Thread(target=self._renew, args=(message, answered), daemon=True).start()
            return lambda: None
        if self.source.identity.is_proven(self.source.endpoint):
            return self._begin(path, message, answered)
        threading.Thread(target=self._begin_late, args=(path, message, answered), daemon=True).start()
        return lambda: None

    def _begin(self, path: str, message: bytes, answered: OnAnswer) -> Callable[[], None]:
        endpoint = self.source.endpoint
        future = self.source.begin(path, message)
        future.add_done_callback(lambda done: self._done(endpoint, done, answered))
        return lambda: _cancel(future)

    def _begin_late(self, path: str, message: bytes, answered: OnAnswer) -> None:
        """Verify the cluster's identity, and then forward the request."""
        try:
            self.source.identity.admit(self.source.endpoint, path)
            self._begin(path, message, answered)
        except grpc.RpcError as error:
            self._refused(self.source.endpoint, error, answered)
        except Exception as error:  # a client is waiting, so report every kind of error
            answered(b"", UNAVAILABLE, described(error))

    def latest(self, known: OnRevision) -> None:
        """Query the source's revision.

        ``known`` is called on an arbitrary thread with (revision, "") or (0, error message).
        """
        threading.Thread(target=self._ask_revision, args=(known,), daemon=True).start()

    def _ask_revision(self, known: OnRevision) -> None:
        try:
            known(self.source.revision(), "")
        except Exception as error:  # a client is waiting, so report every kind of error
            known(0, described(error))

    def _done(self, endpoint: str, future: Any, answered: OnAnswer) -> None:
        try:
            body = future.result()
        except grpc.RpcError as error:
            self._refused(endpoint, error, answered)
        except grpc.FutureCancelledError:
            answered(b"", UNAVAILABLE, "etcdserver: the forwarded request was canceled")
        else:
            answered(body, 0, "")

    def _renew(self, message: bytes, answered: OnAnswer) -> None:
        endpoint = self.source.endpoint
        try:
            answers = list(self.source.stream(KEEP_ALIVE, iter([message]), timeout=5.0))
        except grpc.RpcError as error:
            self._refused(endpoint, error, answered)
        except Exception as error:
            answered(b"", UNAVAILABLE, described(error))
        else:
            answered(answers[0], 0, "")

    def _refused(self, endpoint: str, error: grpc.RpcError, answered: OnAnswer) -> None:
        self.source.met(endpoint, error)
        if error.code() in ELSEWHERE:
            self.source.next_endpoint(endpoint)
        answered(b"", error.code().value[0], details(error))


def _cancel(future: Any) -> None:
    future.cancel()
