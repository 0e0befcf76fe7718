"""Seeded keys and values for the jobs of the clients and the gateway."""

import random
from itertools import batched

from pyetcd.client import Client, put


def pairs(prefix: str, count: int) -> list[tuple[bytes, bytes]]:
    """Return scattered keys, whose values have a median of 200 bytes and a long tail."""
    source = random.Random(count)
    return [
        (
            f"{prefix}team-{source.randrange(40)}/{source.getrandbits(64):x}".encode(),
            source.randbytes(int(source.lognormvariate(5.3, 1))),
        )
        for _ in range(count)
    ]


def fill(endpoint: str, prefix: str, count: int) -> tuple[list[tuple[bytes, bytes]], int]:
    """Write ``pairs``, a twentieth of them with a lease. Return them, and the revision before the first write."""
    written = pairs(prefix, count)
    with Client(endpoint, timeout=60) as client:
        lease, revision = client.lease(3600), client.revision()
        for batch in batched(written, 20, strict=False):
            client.txn().then(put(*batch[0], lease=lease), *(put(*pair) for pair in batch[1:])).commit()
    return written, revision
