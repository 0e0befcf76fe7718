"""Send conflicting requests at the same instant, and check that exactly one of them wins."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from google.protobuf.message import Message
from pyetcd.pb import rpc_pb2 as rpc

from ..case_format.requests import compare_and_swap_txn
from ..case_format.schema import rpc_for
from ..targets.external.created_resources import CreatedResources
from ..wire.client import Credentials
from .workload import FailoverClient, WorkloadConfig

ROUNDS_PER_SECOND, MAX_ROUNDS, MAX_RACERS = 6, 200, 6
FIRST_LEASE, TTL = 0x7ACE0000, 3600
Request = tuple[str, Message]


class WrongRaceResult(Exception):
    """No order of the simultaneous requests explains their responses."""


class Races:
    """Clients that compete for one key or lease. The methods raise grpc.RpcError for an unexpected error."""

    def __init__(
        self, addresses: Sequence[str], credentials: Credentials | None, load: WorkloadConfig, created: CreatedResources
    ) -> None:
        self._load, self._created, self._rounds = load, created, 0
        self._count = min(load.clients, MAX_RACERS)
        self._clients = [FailoverClient(addresses, credentials, number) for number in range(self._count)]
        self._pool = ThreadPoolExecutor(self._count)

    def close(self) -> None:
        self._pool.shutdown()
        for client in self._clients:
            client.close()

    def run_round(self) -> None:
        """Run each race once. Raises WrongRaceResult."""
        key = self._load.prefix + b"race%d" % (self._rounds // 2)  # Every other round recreates a deleted key.
        self._rounds += 1
        self._created.keys.add(key)
        puts = [rpc.RequestOp(request_put={"key": key, "value": b"%d" % each}) for each in range(self._count)]
        deletes = [rpc.RequestOp(request_delete_range={"key": key})] * self._count
        revision = 0
        for action, changes in (("creates", puts), ("updates", puts), ("deletes", deletes)):
            revision = self._compare_and_swap(f"{action} of {key.decode()}", key, revision, changes)
        if not self._load.kubernetes:
            self._unconditional_writes(key)
            self._leases(key, FIRST_LEASE + self._rounds)

    def _compare_and_swap(self, what: str, key: bytes, revision: int, changes: list[rpc.RequestOp]) -> int:
        responses = self._race([("KV.Txn", compare_and_swap_txn(key, revision, each)) for each in changes])
        winner = _only_winner(what, [each.succeeded for each in responses])
        written, value = responses.pop(winner).header.revision, changes[winner].request_put.value
        expected = [(value, written)] if value else []
        for read in (self._read(key), *(each.response_range for loser in responses for each in loser.responses)):
            if (found := [(pair.value, pair.mod_revision) for pair in read.kvs]) != expected:
                raise WrongRaceResult(f"after simultaneous {what}, a client read {found} instead of {expected}")
        return int(written)

    def _unconditional_writes(self, key: bytes) -> None:
        puts = self._race([("KV.Put", rpc.PutRequest(key=key, prev_kv=True))] * self._count)
        puts.sort(key=lambda each: each.header.revision)
        if (versions := [each.prev_kv.version for each in puts]) != list(range(self._count)):
            raise WrongRaceResult(f"simultaneous puts of {key.decode()} replaced the versions {versions}")
        deletes = self._race([("KV.DeleteRange", rpc.DeleteRangeRequest(key=key))] * self._count)
        _only_winner(f"deletes of {key.decode()}", [each.deleted for each in deletes])

    def _leases(self, key: bytes, lease: int) -> None:
        self._created.leases.add(lease)
        grant: Request = "Lease.LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=TTL)
        _only_winner(f"grants of lease {lease}", self._race([grant] * self._count, "lease already exists"))
        revoke: Request = "Lease.LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease)
        put: Request = "KV.Put", rpc.PutRequest(key=key, lease=lease)
        responses = self._race([put if at % 2 else revoke for at in range(self._count)], "lease not found")
        _only_winner(f"revocations of lease {lease}", responses[::2])
        if self._read(key).kvs:
            raise WrongRaceResult(f"{key.decode()} outlived lease {lease}, which was revoked during the put")

    def _read(self, key: bytes) -> Any:
        return self._clients[0].call("KV/Range", rpc.RangeRequest(key=key), rpc.RangeResponse)

    def _race(self, requests: Sequence[Request], loser_error: str = "") -> list[Any]:
        """Send one request from each client. The response is None if the request failed with ``loser_error``."""
        start = threading.Event()

        def send(client: FailoverClient, request: Request) -> Any:
            name, message = request
            start.wait()
            try:
                return client.call(name.replace(".", "/"), message, rpc_for(name).response)
            except grpc.RpcError as error:
                if not (loser_error and loser_error in (error.details() or "")):
                    raise
                return None

        try:
            responses = self._pool.map(send, self._clients, requests)
        finally:
            start.set()
        return list(responses)


def _only_winner(what: str, results: Sequence[object]) -> int:
    winners = [at for at, result in enumerate(results) if result]
    if len(winners) != 1:
        raise WrongRaceResult(f"{len(winners)} of {len(results)} simultaneous {what} succeeded instead of one")
    return winners[0]
