"""A client that checks the cluster ID of responses, so that a backup never mixes data from two clusters."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TIMEOUT, ClusterClient
from pyetcd.remote_cluster.errors import WrongCluster

T = TypeVar("T")


class PinnedClient(ClusterClient):
    """A cluster client that accepts responses from only one cluster.

    The client remembers the cluster ID in the first response. If a later response has a different cluster ID, ``call``
    and ``server_stream`` switch to the next endpoint and raise WrongCluster.
    """

    _cluster = 0

    def call(
        self, path: str, request: Any, decode: Callable[[bytes], T], *, endpoint: str = "", timeout: float = TIMEOUT
    ) -> T:
        body = super().call(path, request, bytes, endpoint=endpoint, timeout=timeout)
        cluster = rpc.CompactionResponse.FromString(body).header.cluster_id  # every response starts with a header
        self._cluster = self._cluster or cluster
        if cluster not in (0, self._cluster):
            self.next_endpoint(endpoint or self.endpoint)
            raise WrongCluster(
                f"cluster {cluster:x} responded, but the archive belongs to cluster {self._cluster:x}. "
                "If the cluster was restored or replaced, restart 'pyetcd backup run' with a new archive, and keep "
                "this archive to restore earlier times. Otherwise, check the --from URLs"
            )
        return decode(body)

    def server_stream(self, path: str, request: Any, endpoint: str) -> Iterator[bytes]:
        """Stream a snapshot from ``endpoint``, and verify the cluster ID before and after the download.

        These separate checks are needed because snapshot responses do not include the cluster ID.
        """
        self.status(endpoint)
        yield from super().server_stream(path, request, endpoint)
        self.status(endpoint)
