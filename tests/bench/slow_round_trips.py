"""Count the requests that fail when each WAL sync, or each round trip between members, takes 300 ms.

Every kind of request goes to the leader and to a follower, first in a burst and then at a steady rate. A request fails
if it returns an error or takes more than ten seconds. The slow syncs need strace. The exit status is 1 if pyetcd has
failures in a row in which etcd has none.

    python -m tests.bench.slow_round_trips [--burst 60] [--rate 20] [--seconds 4] [--only network]
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import os
import subprocess
import sys
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

import grpc
from google.protobuf.message_factory import GetMessageClass
from pyetcd.conformance.fault_injection.sandbox.disk_stall import SYNC_CALLS

from pyetcd.launch.ports import free_port
from pyetcd.pb import election_pb2, lock_pb2
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster

DELAY, TIMEOUT = 0.3, 10
LEASE, MISSING_LEASE = 1, 2
SESSIONS, SESSION_TTL = 100, 10
KINDS_AT_ONCE = 4
NO_PROXY = [("grpc.enable_http_proxy", 0)]
SERVICES = [each for module in (rpc, lock_pb2, election_pb2) for each in module.DESCRIPTOR.services_by_name.values()]
METHODS = {each.name: each for service in SERVICES for each in service.methods}
BIDIRECTIONAL, STREAMED = ("Watch", "LeaseKeepAlive"), ("RangeStream", "Snapshot")
numbers = count(1000)
relays = set()  # asyncio keeps only weak references to tasks.


class Client:
    def __init__(self, channel, revisions, sessions):
        self.channel = channel
        self.leases = [next(numbers) for _ in range(sessions)]
        self.revisions = revisions  # the revisions to compact, shared by the clients of a cluster

    def start(self, method, requests, timeout):
        found = METHODS[method]
        request, response = GetMessageClass(found.input_type), GetMessageClass(found.output_type)
        path = f"/{found.containing_service.full_name}/{method}"
        kind = "stream_stream" if method in BIDIRECTIONAL else "unary_stream" if method in STREAMED else "unary_unary"
        stub = getattr(self.channel, kind)(path, lambda each: request(**each).SerializeToString(), response.FromString)
        return stub(requests, timeout=timeout)

    async def __call__(self, method, /, **fields):
        """Send one request, and return its last response, or the first events of a watch."""
        call = self.start(method, iter([fields]) if method in BIDIRECTIONAL else fields, TIMEOUT)
        if method not in (*BIDIRECTIONAL, *STREAMED):
            return await call
        async for response in call:
            if method == "Watch" and response.events:
                call.cancel()
                break
        return response


async def grant_and_revoke(send):
    await send("LeaseRevoke", ID=(await send("LeaseGrant", TTL=600)).ID)


async def put_and_watch(send):
    key = b"watched/%d" % next(numbers)
    await send("Watch", create_request={"key": key, "start_revision": (await send("Put", key=key)).header.revision})


async def add_and_delete_role(send):
    await send("RoleAdd", name=(name := str(next(numbers))))
    await send("RoleDelete", role=name)


async def lock_and_unlock(send):
    await send("Unlock", key=(await send("Lock", name=b"lock%d" % next(numbers), lease=LEASE)).key)


async def campaign_and_resign(send):
    leader = (await send("Campaign", name=b"election%d" % next(numbers), lease=LEASE)).leader
    await send("Proclaim", leader=leader, value=b"a")
    await send("Leader", name=leader.name)
    await send("Resign", leader=leader)


async def add_and_remove_learner(send):
    urls = [f"http://127.0.0.1:{free_port()}"]
    id = (await send("MemberAdd", peerURLs=urls, isLearner=True)).member.ID
    await send("MemberRemove", ID=id)


async def move_leader(target, send):
    await send("MoveLeader", targetID=(await target("Status")).header.member_id)


def request(method, /, **fields):
    return lambda send: send(method, **fields)


FREQUENT = {
    "Put": request("Put", key=b"a"),
    "DeleteRange": request("DeleteRange", key=b"a"),
    "Txn that writes": request("Txn", success=[{"request_put": {"key": b"a"}}]),
    "Txn that reads": request("Txn", success=[{"request_range": {"key": b"a"}}]),
    "Range": request("Range", key=b"a"),
    "Range, serializable": request("Range", key=b"a", serializable=True),
    "RangeStream": request("RangeStream", key=b"a"),
    "Put and Watch": put_and_watch,
    "LeaseKeepAlive": request("LeaseKeepAlive", ID=LEASE),
    "LeaseKeepAlive, missing lease": request("LeaseKeepAlive", ID=MISSING_LEASE),
    "LeaseTimeToLive": request("LeaseTimeToLive", ID=LEASE),
    "LeaseTimeToLive with keys": request("LeaseTimeToLive", ID=LEASE, keys=True),
    "LeaseLeases": request("LeaseLeases"),
    "Lock and Unlock": lock_and_unlock,
    "Campaign, Proclaim, Leader and Resign": campaign_and_resign,
    "MemberList": request("MemberList", linearizable=True),
    "Status": request("Status"),
    "Alarm": request("Alarm"),
    "AuthStatus": request("AuthStatus"),
    "UserList": request("UserList"),
    "LeaseGrant and LeaseRevoke": grant_and_revoke,  # last, because etcd syncs its database for each revocation
}
RARE = {
    "HashKV": request("HashKV"),
    "Snapshot": request("Snapshot"),
    "Compact": lambda send: send("Compact", revision=next(send.revisions)),
    "RoleAdd and RoleDelete": add_and_delete_role,
    "Defragment": request("Defragment"),
    "Downgrade, validation": request("Downgrade", version="3.6"),
    "MemberAdd and MemberRemove": add_and_remove_learner,
}
"""Administrative requests, which are sent once and one at a time."""


async def offer(kind, send, options=None):
    """Send requests without waiting for responses, and count their outcomes. Success is the empty string."""

    async def attempt(delay):
        await asyncio.sleep(delay)
        try:
            await kind(send)
        except grpc.RpcError as error:
            return error.details() or error.code().name
        return ""

    delays = [0] * options.burst + [n / options.rate for n in range(options.rate * options.seconds)] if options else [0]
    return Counter(await asyncio.gather(*map(attempt, delays)))


def hold_leases(endpoint, ids, granted):
    """Grant the leases, and renew them on one stream. A separate process keeps the load from delaying them."""
    send = Client(grpc.insecure_channel(endpoint, NO_PROXY), None, 0)
    with ThreadPoolExecutor(len(ids)) as pool:
        list(pool.map(lambda id: send.start("LeaseGrant", {"ID": id, "TTL": SESSION_TTL}, TIMEOUT), ids))
    granted.set()

    def renewals():
        while True:
            yield from ({"ID": id} for id in ids)
            time.sleep(SESSION_TTL / 3)

    while multiprocessing.parent_process().is_alive():
        with suppress(grpc.RpcError):
            list(send.start("LeaseKeepAlive", renewals(), None))
        time.sleep(0.5)


async def count_expired(send):
    alive = {each.ID for each in (await send("LeaseLeases")).leases}
    return Counter("" if id in alive else "expired" for id in send.leases)


async def relay(port, reader, writer):
    relays.add(asyncio.current_task())
    later = partial(asyncio.get_running_loop().call_later, DELAY / 2)

    async def copy(source, target):
        queue = asyncio.Queue()  # Timers with equal times can run in any order.

        def deliver():
            if not target.is_closing():
                target.write(data) if (data := queue.get_nowait()) else target.close()

        with suppress(OSError):
            while data := await source.read(1 << 16):
                queue.put_nowait(data)
                later(deliver)
        queue.put_nowait(b"")
        later(deliver)

    try:
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))
    except OSError:
        writer.close()


@contextmanager
def slow_syncs(cluster):
    inject = f"-einject={SYNC_CALLS}:delay_enter={int(DELAY * 1e6)}"
    members = [f"-p{member.pid}" for member in cluster.members.values()]
    with subprocess.Popen(["strace", "-fqq", f"-o{os.devnull}", f"-etrace={SYNC_CALLS}", inject, *members]) as tracer:
        try:
            yield
            assert tracer.poll() is None, "strace could not attach to the members"
        finally:
            tracer.kill()


async def start_cluster(kinds, condition, stack, sessions):
    """Return clients of the leader and of a follower, each with ``sessions`` leases."""
    cluster = Cluster(kinds, Path(stack.enter_context(TemporaryDirectory())), election_ms=ETCD_ELECTION_MS)
    for member in cluster.members.values() if condition == "network" else ():
        port = free_port()
        server = await asyncio.start_server(partial(relay, port), "127.0.0.1", member.peer_port, backlog=2048)
        stack.callback(server.close)
        member.flags += (f"--listen-peer-urls=http://127.0.0.1:{port}",)
    await asyncio.to_thread(stack.enter_context, cluster)
    leader = await asyncio.to_thread(cluster.leader)
    clients, revisions = {}, count(2)
    for role, name in (("leader", leader), ("follower", min(cluster.members.keys() - {leader}))):
        channel = grpc.aio.insecure_channel(cluster.members[name].endpoint, NO_PROXY)
        clients[role] = Client(await stack.enter_async_context(channel), revisions, sessions)
        if sessions:
            context = multiprocessing.get_context("spawn")
            granted = context.Event()
            holder = context.Process(
                target=hold_leases, args=(cluster.members[name].endpoint, clients[role].leases, granted)
            )
            holder.start()
            stack.callback(holder.kill)
            assert await asyncio.to_thread(granted.wait, 60), f"the {role} did not grant the leases"
    send = clients["leader"]
    await send("LeaseGrant", ID=LEASE, TTL=3600)
    await send("Put", key=b"leased", lease=LEASE)
    await send("Put", key=b"a")
    await send("UserAdd", name="root", password="root")
    await send("UserGrantRole", user="root", role="root")
    if condition == "disk":
        stack.enter_context(slow_syncs(cluster))
    return clients


async def measure(kinds, condition, options):
    """Return the outcomes by request and role."""
    print(f"Measuring {'etcd' if 'o' in kinds else 'pyetcd'} with a slow {condition}.", file=sys.stderr)
    results = {}

    async def run(name, work):
        outcomes = await asyncio.gather(*map(work, clients.values()))
        results.update({(name, role): each for role, each in zip(clients, outcomes, strict=True)})

    async def run_frequent(remaining):
        for name, kind in remaining:
            await run(name, partial(offer, kind, options=options))

    async with AsyncExitStack() as stack:
        clients, remaining = await start_cluster(kinds, condition, stack, SESSIONS), iter(FREQUENT.items())
        await asyncio.gather(*(run_frequent(remaining) for _ in range(KINDS_AT_ONCE)))
        await run("Leases renewed on one stream", count_expired)
    async with AsyncExitStack() as stack:  # The first cluster may have a long backlog.
        clients = await start_cluster(kinds, condition, stack, 0)
        for name, kind in RARE.items():
            for role, send in clients.items():
                results[name, role] = await offer(kind, send)
        for role, target in (("leader", "follower"), ("follower", "leader")):  # The second move undoes the first.
            results["MoveLeader", role] = await offer(partial(move_leader, clients[target]), clients[role])
        await offer(request("AuthEnable"), clients["leader"])
        await run(
            "Authenticate", partial(offer, request("Authenticate", name="root", password="root"), options=options)
        )
    return results


async def compare(options):
    rows, columns, status = defaultdict(list), [], 0
    for condition in [options.only] if options.only else ["disk", "network"]:
        ours, theirs = [await measure(kinds, condition, options) for kinds in ("ppp", "ooo")]
        columns += [f"Slow {condition}, {role}" for role in ("leader", "follower")]
        for (name, role), outcomes in ours.items():
            failed, etcd_failed = (each.total() - each[""] for each in (outcomes, theirs[name, role]))
            rows[name, outcomes.total()].append(f"{failed} / {etcd_failed}")
            if failed and not etcd_failed:
                status = 1
                print(f"{name} at the {role} with a slow {condition}: {dict(outcomes)}", file=sys.stderr)
    print("Failures of pyetcd / etcd:\n")
    table = [["Request", "Sent", *columns], ["---", *["---:"] * (len(columns) + 1)]]
    for row in table + [[name, str(sent), *cells] for (name, sent), cells in sorted(rows.items())]:
        print(f"| {' | '.join(row)} |")
    return status


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--burst", type=int, default=60, help="Begin with this many requests at once (default: 60).")
    add("--rate", type=int, default=20, help="Then send this many requests per second (default: 20).")
    add("--seconds", type=int, default=4, help="Keep that rate for this many seconds (default: 4).")
    add("--only", choices=("disk", "network"), help="Slow down only this part (default: each in turn).")
    return asyncio.run(compare(parser.parse_args()))


if __name__ == "__main__":
    sys.exit(main())
