"""Record every acknowledged write on either side, and find out which side currently accepts writes."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.workload import KV, Client

WRITE_SECONDS = 5.0


class Ledger:
    """A record of acknowledged writes. ``sides`` maps the name of each side to its endpoint."""

    def __init__(self, sides: Mapping[str, str]) -> None:
        self.sides = dict(sides)
        self.acknowledged: dict[bytes, bytes] = {}
        self._numbers = itertools.count()

    def write(self, side: str) -> bool:
        """Write a new key to one side, and return whether the write was acknowledged."""
        key, client = b"/clients/%d" % next(self._numbers), Client(self.sides[side])
        try:
            client.call(KV + "Put", rpc.PutRequest(key=key, value=side.encode()), rpc.PutResponse, WRITE_SECONDS)
        except grpc.RpcError:
            return False
        finally:
            client.channel.close()
        self.acknowledged[key] = side.encode()
        return True

    def writable(self) -> str:
        """Return the side that accepts writes, or "nobody". Fail if more than one side accepts writes."""
        found = [side for side in self.sides if self.write(side)]
        assert len(found) < 2, f"more than one side accepts writes: {found}"
        return found[0] if found else "nobody"

    def lost(self, client: Client) -> list[bytes]:
        """Return the acknowledged keys that are missing or have a different value."""
        there = {kv.key: kv.value for kv in client.get_all().kvs}
        return [key for key, value in self.acknowledged.items() if there.get(key) != value]

    @contextmanager
    def refused_at(self, *sides: str) -> Iterator[None]:
        """Keep trying to write to these sides during the block, and assert that no write succeeds."""
        over, taken = threading.Event(), list[str]()

        def knock(side: str) -> None:
            while not over.wait(0.2):
                if self.write(side):
                    taken.append(side)

        knocking = [threading.Thread(target=knock, args=(side,)) for side in sides]
        for thread in knocking:
            thread.start()
        try:
            yield
        finally:
            over.set()
            for thread in knocking:
                thread.join()
        assert not taken, f"the {taken[0]} accepted {len(taken)} writes although it is not the primary"
