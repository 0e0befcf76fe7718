"""Check that all members have the same state."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from itertools import count

import grpc
from pyetcd.pb import rpc_pb2

from .guarantees import CONSISTENT, Violated
from .sandbox.cluster import Cluster
from .sandbox.node import Node

_numbers = count()


def check_revisions(cluster: Cluster) -> int:
    """Write a new key, check that all members store the key at the acknowledged revision, and return that revision.

    Raises:
        Violated: If a member lacks the key, or stores the key at another revision.
        NotReady: If a member has exited, or the write or a read keeps failing until ``Cluster.retry`` times out.
    """
    key, revision = cluster.retry(partial(_put_new_key, cluster.nodes[0]), "no write was acknowledged")
    responses = [
        cluster.retry(partial(node.get, key), f"member {node.name} did not serve a read") for node in cluster.nodes
    ]
    found = [response.kvs[0].mod_revision if response.kvs else "none" for response in responses]
    if set(found) != {revision}:
        listed = ", ".join(f"{each} on {node.name}" for node, each in zip(cluster.nodes, found, strict=True))
        raise Violated(
            CONSISTENT,
            f"a put was acknowledged at revision {revision}, but some members do not return the written key at that "
            f"revision: {listed}",
        )
    return revision


def _put_new_key(node: Node) -> tuple[bytes, int]:
    """Put a key that has never been used, and return the key and the revision of the put.

    Each attempt needs a new key, because an earlier put that got no response may still be applied.
    """
    key = b"agreed/%d" % next(_numbers)
    return key, node.put(key)


def check_hashes(cluster: Cluster, revision: int) -> None:
    """Raise Violated if two members report different HashKV hashes at ``revision``.

    Two members are compared only if they have the same server version and the same compact revision.
    """
    first: dict[tuple[str, int], tuple[str, int]] = {}
    for node in cluster.nodes:
        with suppress(grpc.RpcError):  # not every server implements HashKV
            found = node.call("Maintenance/HashKV", rpc_pb2.HashKVRequest(revision=revision), rpc_pb2.HashKVResponse)
            name, expected = first.setdefault((node.status().version, found.compact_revision), (node.name, found.hash))
            if found.hash != expected:
                raise Violated(
                    CONSISTENT, f"members {name} and {node.name} have different HashKV hashes at revision {revision}"
                )
