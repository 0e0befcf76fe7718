"""A client that takes no answer from another cluster which has come to stand behind an address."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.source.client import TIMEOUT, ClusterClient
from pyetcd.source.errors import WrongCluster

T = TypeVar("T")


class OneCluster(ClusterClient):
    """Raises WrongCluster, and goes on to the next endpoint, when an answer has another id than the first one."""

    _cluster = 0

    def call(
        self, path: str, request: Any, answer: Callable[[bytes], T], *, endpoint: str = "", timeout: float = TIMEOUT
    ) -> T:
        body = super().call(path, request, bytes, endpoint=endpoint, timeout=timeout)
        cluster = rpc.CompactionResponse.FromString(body).header.cluster_id  # every answer begins like this one
        self._cluster = self._cluster or cluster
        if cluster not in (0, self._cluster):
            self.next_endpoint(endpoint or self.endpoint)
            raise WrongCluster(f"cluster {cluster:x} answers, and the archive belongs to {self._cluster:x}")
        return answer(body)

    def download(self, path: str, request: Any, endpoint: str) -> Iterator[bytes]:
        """Ask who is there before and after, because a snapshot does not name its cluster."""
        self.status(endpoint)
        yield from super().download(path, request, endpoint)
        self.status(endpoint)
