"""Measure the source's memory during a copy, and how many forwarded leases survive a pause and a cutover.

Usage: python -m tests.migrate.bench_load
"""

import asyncio
import os
import signal
import subprocess
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import grpc
import psutil

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import STATUS
from pyetcd.remote_cluster.leases import GRANT, KEEP_ALIVE
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

CLIENTS, TTL = 2000, 10


def private_mib(pid):
    memory = psutil.Process(pid).memory_info()
    return (memory.rss - memory.shared) >> 20


def measure_memory(folder):
    with upstream_server(folder / "source", "--snapshot-count=10") as source:
        source.environment = {"GOGC": "100"}
        client = Client(source.endpoint)
        for n in range(600):
            client.put(b"large/%d" % n, os.urandom(500_000))
        for n in range(30):
            client.txn({b"a/%d/%d" % (n, m): b"small" for m in range(100)}, [])
        for method in ("snapshot", "range"):
            source.restart()
            before = peak = private_mib(source.pid)
            copy = Mirror([source.endpoint], folder / method, "--once", f"--copy={method}")
            with subprocess.Popen(copy.arguments(), stdout=subprocess.DEVNULL) as process:
                while process.poll() is None:
                    peak = max(peak, private_mib(source.pid))
                    time.sleep(0.01)
            assert process.returncode == 0
            print(f"--copy {method}: 300 MB added {peak - before} MiB to the source's {before} MiB")


async def keep_lease(channel, lease):
    await asyncio.sleep(TTL * lease / CLIENTS)
    await channel.unary_unary(GRANT)(rpc.LeaseGrantRequest(ID=lease, TTL=TTL).SerializeToString())
    while True:
        with suppress(grpc.RpcError, asyncio.InvalidStateError):
            stream = channel.stream_stream(KEEP_ALIVE)()
            while True:
                await stream.write(rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString())
                await stream.read()
                await asyncio.sleep(TTL / 3)
        await asyncio.sleep(0.5)


async def measure_renewals(mirror):
    async def report(step):
        await asyncio.sleep(2 * TTL)
        threads = psutil.Process(mirror.pid).num_threads()
        print(f"after {step}: {mirror.status()['leases']} of {len(clients)} leases, {threads} threads", flush=True)

    async with grpc.aio.insecure_channel(mirror.endpoint) as channel:
        clients = [asyncio.create_task(keep_lease(channel, n + 1)) for n in range(CLIENTS)]
        await asyncio.sleep(TTL + 2)
        mirror.process.send_signal(signal.SIGSTOP)
        await asyncio.sleep(2)
        mirror.process.send_signal(signal.SIGCONT)
        await report("a 2 s pause")
        for verb in ("verify", "cutover"):
            await asyncio.to_thread(run_subcommand, verb, mirror.data_dir)
        await report("the cutover")
        for each in clients:
            each.cancel()


def is_follower(member):
    status = Client(member.endpoint).call(STATUS, rpc.StatusRequest(), rpc.StatusResponse)
    return status.leader != status.header.member_id


def main():
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        measure_memory(Path(name))
        members = three_member_cluster(require_tool("etcd"), Path(name))
        for member in members:
            stack.callback(member.kill)
            member.launch()
        assert until(lambda: all(member.is_ready() for member in members))
        with Mirror([next(filter(is_follower, members)).endpoint], Path(name, "mirror"), "--forward-writes") as mirror:
            asyncio.run(measure_renewals(mirror))


if __name__ == "__main__":
    main()
