"""Detects an auth token that makes etcd hang, such as a token from before a restore of the cluster.

See docs/concepts/how-migration-works.md#auth-tokens.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Container
from functools import partial

import grpc

Read = Callable[[str], grpc.Future]
"""Starts a small linearizable read with a token, or with "" for no token."""


class TokenProbe:
    """Blames a token only if a member responds without it, and then hangs with it, because each login is a Raft entry.

    A member that is paused or has no quorum fails the first read. The probe never blocks, so it delays no failover.
    """

    def __init__(self, no_response: Container[grpc.StatusCode]) -> None:
        self._no_response = no_response
        self.hanging_token: str | None = None
        self._running: set[str] = set()  # endpoints
        self._lock = threading.Lock()

    def start(self, endpoint: str, token: str, read: Read) -> None:
        with self._lock:
            if endpoint in self._running:
                return
            self._running.add(endpoint)

        def send(sent_token: str) -> None:
            try:
                read(sent_token).add_done_callback(partial(judge, sent_token))
            except ValueError:  # The channel is closed.
                self._running.discard(endpoint)

        def judge(sent_token: str, call: grpc.Call) -> None:
            if not sent_token and call.code() not in self._no_response:
                send(token)
                return
            if sent_token and call.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
                self.hanging_token = token
            self._running.discard(endpoint)

        send("")
