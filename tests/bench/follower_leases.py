"""Count the leases that expire when their renewals go through a follower that pauses for two seconds.

The members use peer TLS. Each lease has a TTL of ten seconds and is renewed three times per TTL.

    python -m tests.bench.follower_leases [--leases 5000] [--streams 5000] [--leader COMMAND]
"""

from __future__ import annotations

import argparse
import asyncio
import shlex
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import grpc
import psutil

from pyetcd.launch.certificates import Authority
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster
from tests.clusters.test_peer_tls import certified

TTL, PAUSE_SECONDS, SECONDS_AFTER_PAUSE = 10, 2, 15


async def keep_alive(channel, ids, delay, latencies, granted):
    """Grant the leases, and renew them on one stream. Like etcd's client, reopen the stream after an error."""
    await asyncio.sleep(delay)
    grant = channel.unary_unary("/etcdserverpb.Lease/LeaseGrant")
    for start in range(0, len(ids), 100):
        requests = (rpc.LeaseGrantRequest(ID=id, TTL=TTL).SerializeToString() for id in ids[start : start + 100])
        granted += await asyncio.gather(*map(grant, requests))
    while True:
        stream = channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")()
        with suppress(grpc.RpcError, asyncio.InvalidStateError):
            while True:
                began = time.monotonic()
                for id in ids:
                    await stream.write(rpc.LeaseKeepAliveRequest(ID=id).SerializeToString())
                for _ in ids:
                    await stream.read()
                    latencies.append(time.monotonic() - began)
                await asyncio.sleep(TTL / 3)
        await asyncio.sleep(0.5)


async def measure(cluster, leases, streams):
    follower, latencies, granted = psutil.Process(cluster.members["b"].pid), [], []
    async with grpc.aio.insecure_channel(cluster.members["b"].endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        clients = asyncio.gather(
            *(
                keep_alive(channel, range(n + 1, leases + 1, streams), TTL / 3 * n / streams, latencies, granted)
                for n in range(streams)
            )
        )
        while len(granted) < leases and not clients.done():
            await asyncio.sleep(TTL / 3)
        follower.suspend()
        await asyncio.sleep(PAUSE_SECONDS)
        follower.resume()
        await asyncio.sleep(SECONDS_AFTER_PAUSE)
        remaining = len(cluster.ask("a", "lease", "list").splitlines()) - 1
        usage = f"{follower.memory_info().rss >> 20} MiB, {follower.num_fds()} file descriptors"
        clients.cancel()
        with suppress(asyncio.CancelledError):
            await clients
    return (
        f"{leases - remaining} of {leases} leases expired; {len(latencies)} renewals, the slowest in "
        f"{max(latencies, default=float('inf')):.1f} s; "
        f"follower: {usage}, {sum(follower.cpu_times()[:2]):.1f} s of CPU time"
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--leases", type=int, default=5000, help="Number of leases (default: 5000).")
    parser.add_argument("--streams", type=int, help="Number of keep-alive streams (default: one for each lease).")
    parser.add_argument("--leader", help="Measure only pyetcd followers, and start the leader with this command.")
    options = parser.parse_args()
    asyncio.run(compare(options))  # gRPC delivers late callbacks to the first event loop, so that loop must stay open.


async def compare(options):
    for name, kinds in [("pyetcd", "ppp"), ("etcd", "ooo")][: 1 if options.leader else 2]:
        with TemporaryDirectory() as folder:
            cluster = Cluster(
                kinds, Path(folder), certified(Authority(Path(folder))), scheme="https", election_ms=ETCD_ELECTION_MS
            )
            if options.leader:
                cluster.members["a"].command = shlex.split(options.leader)
            with cluster:
                cluster.move_leader("a")
                print(f"{name}: {await measure(cluster, options.leases, options.streams or options.leases)}")


if __name__ == "__main__":
    main()
