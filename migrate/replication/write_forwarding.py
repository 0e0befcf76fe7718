"""Forward client writes from the new pyetcd member to the source cluster.

This module also fetches the source cluster's current revision, which linearizable reads need.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

import grpc
from pyetcd.remote_cluster.client import ClusterClient, error_message, is_retryable
from pyetcd.remote_cluster.leases import KEEP_ALIVE
from pyetcd.remote_cluster.recent_errors import describe_error

UNAVAILABLE = 14
OnResponse = Callable[[bytes, int, str], object]
OnRevision = Callable[[int, str], object]


class WriteForwarder:
    """Forwards client requests from the new pyetcd member to the source cluster during a migration.

    A failed request is never retried, because only the client knows whether a retry is safe.
    """

    def __init__(self, source: ClusterClient) -> None:
        self.source = source

    def send(self, path: str, message: bytes, on_response: OnResponse) -> Callable[[], None]:
        """Forward a request, and return a function that cancels it.

        The callback ``on_response`` runs on an arbitrary thread. It receives (response body, 0, "") on success, or
        (b"", gRPC status code, error message) on failure.
        """
        if path == KEEP_ALIVE:
            threading.Thread(target=self._renew, args=(message, on_response), daemon=True).start()
            return lambda: None
        if self.source.identity.is_verified(self.source.endpoint):
            return self._forward(path, message, on_response)
        threading.Thread(target=self._verify_and_forward, args=(path, message, on_response), daemon=True).start()
        return lambda: None

    def _forward(self, path: str, message: bytes, on_response: OnResponse) -> Callable[[], None]:
        endpoint = self.source.endpoint
        future = self.source.forward(path, message)
        future.add_done_callback(lambda done: self._done(endpoint, done, on_response))
        return lambda: _cancel(future)

    def _verify_and_forward(self, path: str, message: bytes, on_response: OnResponse) -> None:
        """Verify that the current endpoint still belongs to the source cluster, and then forward the request there."""
        try:
            self.source.identity.check_request(self.source.endpoint, path)
            self._forward(path, message, on_response)
        except grpc.RpcError as error:
            self._report_error(self.source.endpoint, error, on_response)
        except Exception as error:  # a client is waiting, so report every kind of error
            on_response(b"", UNAVAILABLE, describe_error(error))

    def request_revision(self, on_revision: OnRevision) -> None:
        """Query the current revision of the source cluster in the background.

        The callback ``on_revision`` receives the result on another thread. The callback's arguments are (revision, "")
        on success, or (0, error message) on failure.
        """
        threading.Thread(target=self._query_revision, args=(on_revision,), daemon=True).start()

    def _query_revision(self, on_revision: OnRevision) -> None:
        if not self.source.has_quorum:  # the revision of a surviving member would not make a read linearizable
            on_revision(0, "etcdserver: no leader")
            return
        try:
            on_revision(self.source.revision(), "")
        except Exception as error:  # a client is waiting, so report every kind of error
            on_revision(0, describe_error(error))

    def _done(self, endpoint: str, future: Any, on_response: OnResponse) -> None:
        try:
            body = future.result()
        except grpc.RpcError as error:
            self._report_error(endpoint, error, on_response)
        except grpc.FutureCancelledError:
            on_response(b"", UNAVAILABLE, "etcdserver: the forwarded request was canceled")
        else:
            on_response(body, 0, "")

    def _renew(self, message: bytes, on_response: OnResponse) -> None:
        endpoint = self.source.endpoint
        try:
            responses = list(self.source.stream(KEEP_ALIVE, iter([message]), timeout=5.0))
        except grpc.RpcError as error:
            self._report_error(endpoint, error, on_response)
        except Exception as error:
            on_response(b"", UNAVAILABLE, describe_error(error))
        else:
            on_response(responses[0], 0, "")

    def _report_error(self, endpoint: str, error: grpc.RpcError, on_response: OnResponse) -> None:
        self.source.record_failure(endpoint, error)
        if is_retryable(error):
            self.source.next_endpoint(endpoint)
        on_response(b"", error.code().value[0], error_message(error))


def _cancel(future: Any) -> None:
    future.cancel()
