"""Lock objects: reuse, sharing between threads and tasks, and cancellation."""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from random import Random

import pytest

from pyetcd.client import AsyncClient, Client, IncompatibleLock, LeaseLost, NotAcquired, NotHeld, PermissionDenied
from pyetcd.client.aio.cancel_on_lock_loss import Body
from pyetcd.client.core.locks import ReusableLock
from pyetcd.launch.etcd_process import EtcdProcess
from tests.client.conftest import command_of
from tests.clusters.cluster import eventually
from tests.servers import LOW_BCRYPT_COST, etcdctl
from tests.upstream_tools import require_tool

TIMEOUT = 60


def test_lock_is_acquired_again_in_each_with_block(client: Client) -> None:
    lock = client.lock("jobs")
    tokens = []
    for _ in range(3):
        assert not lock.locked()
        with lock:
            assert lock.locked()
            assert not client.lock("jobs").acquire(blocking=False)
            tokens.append(lock.token)
    assert tokens == sorted(set(tokens))
    assert client.lock("jobs").acquire(timeout=0)


def test_lock_is_not_acquired_until_its_with_block_is_entered(client: Client) -> None:
    lock = client.lock("jobs")
    assert client.leader("jobs") is None
    with lock:
        assert client.leader("jobs") is not None


def test_shared_lock_object_admits_one_thread_at_a_time(client: Client) -> None:
    lock = client.lock("jobs")
    inside: list[int] = []

    def work(number: int) -> None:
        for _ in range(Random(number).randint(1, 3)):
            with lock:
                inside.append(number)
                assert len(list(client.items("jobs/"))) == 1  # the other threads wait locally
                assert inside == [number]
                inside.clear()

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(work, range(6)))
    assert list(client.items("jobs/")) == []


def test_lock_behaves_like_threading_lock(client: Client) -> None:
    lock = client.lock("jobs")
    for misuse in ({"blocking": False, "timeout": 5}, {"timeout": -2}):
        with pytest.raises(ValueError):
            lock.acquire(**misuse)  # type: ignore[arg-type]
    with pytest.raises(RuntimeError):
        lock.release()
    assert lock.acquire()
    assert not lock.acquire(False)
    assert not lock.acquire(timeout=0.1)
    other = threading.Thread(target=lock.release)
    other.start()
    other.join()
    with pytest.raises(NotHeld):
        lock.release()
    assert lock.acquire(timeout=-1)
    lock.close()
    lock.close()
    assert not lock.locked()


def test_closing_a_lock_cancels_the_wait_of_other_threads(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def note_and_wait(*arguments):
        entered.append(True)
        return wait(*arguments)

    lock, entered, wait = client.lock("jobs"), [], ReusableLock._wait_for_release
    with ThreadPoolExecutor(3) as pool, client.lock("jobs"):
        monkeypatch.setattr(ReusableLock, "_wait_for_release", note_and_wait)
        waiting = [pool.submit(lock.acquire) for _ in range(3)]
        # A thread that began after the close would wait for a new acquisition.
        eventually(lambda: len(entered) == 3 and len(list(client.items("jobs/"))) == 2)
        lock.close()
        eventually(lambda: all(each.done() for each in waiting))
        assert [each.result() for each in waiting] == [False] * 3
        assert len(list(client.items("jobs/"))) == 1
    assert lock.acquire(timeout=TIMEOUT)


def test_closed_lock_cannot_be_reacquired_until_its_with_block_ends(client: Client) -> None:
    """``close()`` releases the lock, but the object stays in use until its ``with`` block ends."""
    lock = client.lock("jobs")
    with lock:
        lock.close()
        assert not lock.locked()
        assert client.leader("jobs") is None
        assert not lock.acquire(timeout=0.1)
    assert lock.acquire()


@pytest.mark.usefixtures("frequent_renewals")
def test_releasing_lost_lock_raises_lease_lost(client: Client, etcd: EtcdProcess) -> None:
    require_tool("etcdctl")
    lock = client.lock("jobs", ttl=600)
    assert lock.acquire()
    end_lease(client, etcd)
    assert lock.lost.wait(TIMEOUT)
    assert not lock.locked()
    with pytest.raises(LeaseLost):
        lock.release()
    with lock:
        assert not lock.lost.is_set()


def test_lock_cannot_be_acquired_while_python_etcd3_holds_it(client):
    with client.lease(600) as lease:
        client.put("/locks/jobs", bytes(16), lease=lease)
        lock = client.lock("jobs")
        for acquire in (lock.acquire, lock.__enter__, lambda: client.acquire("jobs")):
            with pytest.raises(IncompatibleLock, match="/locks/jobs"):
                acquire()
        assert client.count("jobs/") == 0
    with lock:
        assert lock.locked()


def test_keys_that_only_resemble_a_lock_of_python_etcd3_do_not_block_a_lock(client):
    client.put("/locks/jobs", "no lease")
    with client.lock("/locks/jobs"), client.lock("jobs") as lock:
        client.put("/locks/jobs", "the holder's own key", ttl=600)
        assert lock.locked() and not client.lock("jobs").acquire(blocking=False)


@pytest.mark.usefixtures("long_timeouts")
@pytest.mark.parametrize("kind", ["pyetcd", pytest.param("etcd", marks=pytest.mark.release)])
def test_user_who_may_not_read_the_keys_of_python_etcd3_acquires_a_lock(kind, tmp_path):
    require_tool("etcdctl")
    setup = (
        "user add root:secret; user grant-role root root; user add app:word; role add app; user grant-role app app; "
        "role grant-permission app --prefix readwrite jobs/; auth enable"
    )
    with EtcdProcess(command_of(kind), tmp_path, [LOW_BCRYPT_COST]) as server:
        for words in setup.split(";"):
            assert etcdctl(server.endpoint, *words.split()).returncode == 0
        with Client(server.endpoint, user="app", password="word") as client:
            with client.lock("jobs") as lock:
                assert lock.locked()
            before = committed_proposals(server)
            with client.lock("jobs") as lock:
                assert lock.locked()
            assert committed_proposals(server) == before + 3  # The grant, the key and the revocation: none is denied.
            with pytest.raises(PermissionDenied):
                client.acquire("other")


def committed_proposals(server: EtcdProcess) -> float:
    with closing(HTTPConnection(server.endpoint)) as connection:
        connection.request("GET", "/metrics")
        return float(re.search(rb"\netcd_server_proposals_committed_total (.+)", connection.getresponse().read())[1])


def end_lease(client: Client, etcd: EtcdProcess) -> None:
    """Revoke the lease of the lock "jobs"."""
    [item] = client.items("jobs/")
    assert etcdctl(etcd.endpoint, "lease", "revoke", f"{item.lease:x}").returncode == 0


def test_closing_a_lock_emits_a_warning_if_the_lock_was_never_acquired() -> None:
    with Client("127.0.0.1:1") as client:
        lock = client.lock("jobs")
        with pytest.warns(RuntimeWarning, match="never taken"):
            lock.close()
        with pytest.raises(NotHeld, match="never taken"):
            lock.held()


def test_tasks_that_use_the_same_lock_object_hold_the_lock_one_at_a_time(client: Client, etcd: EtcdProcess) -> None:
    async def story() -> None:
        async with AsyncClient(etcd.endpoint, prefix=client._space.names.prefix) as own:
            lock = own.lock("jobs")
            inside: list[int] = []

            async def work(number: int) -> None:
                for _ in range(Random(number).randint(1, 3)):
                    async with lock:
                        inside.append(number)
                        assert len([item async for item in own.items("jobs/")]) == 1
                        assert inside == [number]
                        inside.clear()

            await asyncio.gather(*map(work, range(6)))
            assert not [item async for item in own.items("jobs/")]

    asyncio.run(story())


def test_async_context_manager_reuses_a_lock_that_await_has_already_acquired(client: Client, etcd: EtcdProcess) -> None:
    async def story() -> None:
        async with AsyncClient(etcd.endpoint, prefix=client._space.names.prefix) as own:
            lock = await own.lock("jobs")
            token = (await lock).token
            async with lock:
                assert lock.token == token
                assert not await lock.acquire(blocking=False)
            with pytest.raises(NotHeld):
                await lock.release()
            assert await lock.acquire()
            with pytest.raises(NotAcquired):
                async with own.lock("jobs", wait=0):
                    pass
            await lock.release()

    asyncio.run(story())


def test_canceled_waiters_are_removed_from_lock_queue(client: Client, etcd: EtcdProcess) -> None:
    async def story() -> None:
        async with AsyncClient(etcd.endpoint, prefix=client._space.names.prefix) as own:
            lock = own.lock("jobs")
            waiting = [asyncio.create_task(lock.acquire()) for _ in range(3)]
            while len([item async for item in own.items("jobs/")]) < 2:
                await asyncio.sleep(0.01)
            for each in waiting:
                each.cancel()
            await asyncio.wait(waiting)
            assert all(each.cancelled() for each in waiting)
            assert len([item async for item in own.items("jobs/")]) == 1

    with client.lock("jobs"):
        asyncio.run(story())


@pytest.mark.usefixtures("frequent_renewals")
def test_task_that_holds_an_async_lock_is_canceled_if_the_lock_is_lost(client: Client, etcd: EtcdProcess) -> None:
    require_tool("etcdctl")

    async def story() -> None:
        async with AsyncClient(etcd.endpoint, prefix=client._space.names.prefix) as own:
            lock = own.lock("jobs", ttl=600)
            with pytest.raises(LeaseLost, match="was cancelled"):
                async with lock:
                    await asyncio.to_thread(end_lease, client, etcd)
                    await asyncio.sleep(TIMEOUT)
            assert lock.lost.is_set()
            async with lock:
                assert not lock.lost.is_set()

    asyncio.run(story())


async def cancelled(body: Body, seconds: float = TIMEOUT) -> None:
    body.cancel()
    await asyncio.sleep(seconds)


async def ended(work: Callable[[Body], object]) -> BaseException | None:
    """Run ``work`` as the body of an ``async with lock`` block, and return the exception that the block raises."""
    body = Body()
    await body.enter()
    error: BaseException | None = None
    try:
        await work(body)  # type: ignore[misc]
    except BaseException as raised:
        error = raised
    try:
        await body.leave(type(error) if error else None, error, None)
    except LeaseLost as lost:
        return lost
    assert asyncio.current_task().cancelling() == isinstance(error, asyncio.CancelledError)  # type: ignore[union-attr]
    return error


async def quiet(body: Body) -> None:
    try:
        await cancelled(body)
    except asyncio.CancelledError:
        await asyncio.sleep(0)


async def failing(body: Body) -> None:
    try:
        await cancelled(body)
    except asyncio.CancelledError:
        raise KeyError from None


async def stopped(body: Body) -> None:
    asyncio.current_task().cancel()  # type: ignore[union-attr]
    await cancelled(body)


async def just_done(body: Body) -> None:
    body.cancel()


@pytest.mark.parametrize(
    ("work", "kind"),
    [
        (cancelled, LeaseLost),
        (quiet, LeaseLost),
        (failing, KeyError),
        (stopped, asyncio.CancelledError),
        (just_done, type(None)),
    ],
)
def test_losing_an_async_lock_raises_an_error_unless_the_protected_code_has_finished(
    work: Callable[[Body], object], kind: type
) -> None:
    async def story() -> None:
        assert type(await ended(work)) is kind

    asyncio.run(story())
