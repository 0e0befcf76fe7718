"""Remember every write that was acknowledged, on either side, and find out who acknowledges any at a moment."""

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
    """``sides``: endpoints by name."""

    def __init__(self, sides: Mapping[str, str]) -> None:
        self.sides = dict(sides)
        self.acknowledged: dict[bytes, bytes] = {}
        self._numbers = itertools.count()

    def write(self, side: str) -> bool:
        """Write a new key there; return whether it was taken."""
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
        """Return who takes writes now: one of the sides, or nobody.  Two of them are a catastrophe."""
        found = [side for side in self.sides if self.write(side)]
        assert len(found) < 2, f"open for writes at once: {found}"
        return found[0] if found else "nobody"

    def lost(self, client: Client) -> list[bytes]:
        """Return acknowledged keys that are not there."""
        there = {kv.key: kv.value for kv in client.get_all().kvs}
        return [key for key, value in self.acknowledged.items() if there.get(key) != value]

    @contextmanager
    def refused_at(self, *sides: str) -> Iterator[None]:
        """Somebody tries to write there all the time, and must never succeed."""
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
        assert not taken, f"{len(taken)} writes were taken at the {taken[0]}, which is not the one to write to"
