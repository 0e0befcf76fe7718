"""An acquisition of a shared lock or campaign belongs to the code that requested it."""

import asyncio
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack
from dataclasses import make_dataclass
from functools import partial
from unittest import mock

import pytest
import pytest_asyncio

from pyetcd.client import LeaseLost, NotAcquired, Unavailable
from pyetcd.client.core.lock_queue import Candidate
from pyetcd.testing import Etcd
from tests.clusters.cluster import eventually

pytestmark = pytest.mark.filterwarnings("ignore:this lock object is acquired again")
TIMEOUT = 60


@pytest.fixture
def server():
    with Etcd() as running:
        yield running


@pytest_asyncio.fixture
async def client(server):
    async with server.async_client() as opened:
        yield opened


@pytest.fixture(params=["lock", "campaign"])
def new_lock(request, client):
    arguments = ["job"] if request.param == "lock" else ["job", "me"]
    return lambda wait=0: getattr(client, request.param)(*arguments, wait=wait)


async def directly(lock):
    return await lock


async def with_wait_for(lock):
    return await asyncio.wait_for(lock, TIMEOUT)


async def with_gather(lock):
    return (await asyncio.gather(lock))[0]


async def with_shield(lock):
    return await asyncio.shield(lock)


async def with_task_group(lock):
    async with asyncio.TaskGroup() as group:
        task = group.create_task(directly(lock))
    return task.result()


async def enter(lock):
    async with lock:
        return lock.token


def in_own_helper(take):
    return lambda lock: take(asyncio.create_task(directly(lock)))


HELPERS = [with_task_group, *map(in_own_helper, [directly, with_wait_for, with_gather, with_shield, with_task_group])]
WAYS = [directly, with_wait_for, with_gather, with_shield, *HELPERS]


@pytest.mark.asyncio
@pytest.mark.parametrize("take", HELPERS)
async def test_creator_continues_the_acquisition_of_its_own_helper_with_a_warning(new_lock, take):
    lock = new_lock()
    token = (await take(lock)).token
    with pytest.warns(RuntimeWarning, match="enter the result") as seen:
        assert await enter(lock) == token
    assert seen.pop(RuntimeWarning).filename == __file__ and not lock.locked()


@pytest.mark.asyncio
@pytest.mark.parametrize("take", WAYS)
async def test_lock_awaited_by_a_worker_admits_only_that_worker(client, new_lock, take):
    lock, steps = new_lock(), asyncio.Barrier(2)

    async def work():
        held = await take(lock)
        await steps.wait()
        await steps.wait()
        assert held in {lock}
        return await enter(held)

    worker = asyncio.create_task(work())
    await steps.wait()
    token = lock.token
    with pytest.raises(NotAcquired):
        await enter(lock)
    with pytest.raises(NotAcquired):
        await asyncio.create_task(enter(lock))
    await steps.wait()
    assert await worker == token
    assert await client.count("job/") == 0


@pytest.mark.asyncio
@pytest.mark.parametrize("take", WAYS)
async def test_awaited_acquisition_is_entered_only_once(new_lock, take):
    held = await take(new_lock())
    token = held.token
    assert await enter(held) == token
    assert await enter(held) > token


@pytest.mark.asyncio
async def test_canceled_request_does_not_own_a_later_acquisition(new_lock):
    lock = new_lock()
    asyncio.ensure_future(lock).cancel()
    await asyncio.create_task(directly(lock))
    with pytest.warns(RuntimeWarning, match="takes it over"):
        await enter(lock)


@pytest.mark.asyncio
async def test_canceled_holder_passes_the_lock_to_the_next_task(new_lock):
    lock, inside = new_lock(TIMEOUT), asyncio.Event()

    async def hold():
        async with await with_wait_for(lock):
            inside.set()
            await asyncio.Future()

    holder = asyncio.create_task(hold())
    await inside.wait()
    token = lock.token
    holder.cancel()
    assert await enter(lock) > token


@pytest_asyncio.fixture
async def held_by_fixture(client, new_lock):
    async with new_lock() as lock:
        yield lock
    assert await client.count("job/") == 0


@pytest.mark.asyncio
async def test_lock_held_by_a_fixture_excludes_the_test_and_is_released_at_teardown(held_by_fixture):
    with pytest.raises(NotAcquired):
        await enter(held_by_fixture)


@pytest.mark.asyncio
@pytest.mark.parametrize("other_task_acquires", [False, True])
async def test_async_block_that_released_early_releases_only_its_own_acquisition(new_lock, other_task_acquires):
    async with AsyncExitStack() as stack:
        async with new_lock() as lock:
            await lock.release()
            await (asyncio.create_task(stack.enter_async_context(lock)) if other_task_acquires else lock.acquire())
        assert lock.locked() == other_task_acquires
    assert not lock.locked()


@pytest.mark.asyncio
@pytest.mark.parametrize("worker_acquires", [False, True])
async def test_block_that_released_early_releases_only_what_its_own_helper_acquired(new_lock, worker_acquires):
    lock = new_lock(TIMEOUT)

    async def acquire_in_helper():
        await asyncio.gather(lock.acquire())

    async with lock:
        acquisition = asyncio.create_task(acquire_in_helper()) if worker_acquires else acquire_in_helper()
        await lock.release()
        await acquisition
    assert lock.locked() == worker_acquires


@pytest.mark.parametrize("other_thread_acquires", [False, True])
def test_block_that_released_early_releases_only_its_own_acquisition(server, other_thread_acquires):
    with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        with server.client().lock("job") as lock:
            lock.release()
            assert pool.submit(stack.enter_context, lock).result() if other_thread_acquires else lock.acquire()
        assert lock.locked() == other_thread_acquires
    assert not lock.locked()


def test_replaced_acquire_method_receives_the_lock_itself(server):
    lock = server.client().lock("job")
    with mock.patch.object(type(lock), "acquire", autospec=True, side_effect=type(lock).acquire) as acquire:
        assert lock.acquire()
    assert acquire.call_args.args[0] is lock and lock.locked()
    lock.release()


def test_acquire_method_from_an_ended_block_does_not_acquire_for_a_later_block(server):
    with ThreadPoolExecutor(1) as pool:
        with server.client().lock("job") as lock:
            lock.release()
            acquire = lock.acquire
        with lock:
            lock.release()
            assert pool.submit(acquire).result()
        assert lock.locked()
        lock.release()


@pytest.mark.asyncio
async def test_block_that_released_early_leaves_the_acquisition_of_a_running_thread(new_lock):
    lock, loop, steps = new_lock(), asyncio.get_running_loop(), asyncio.Barrier(2)

    def work():
        for step in (lock.acquire, steps.wait, steps.wait):
            asyncio.run_coroutine_threadsafe(step(), loop).result(TIMEOUT)

    async with lock:
        await lock.release()
        worker = asyncio.create_task(asyncio.to_thread(work))
        await steps.wait()
    await asyncio.gather(steps.wait(), worker)
    assert lock.locked()


@pytest.mark.asyncio
@pytest.mark.usefixtures("frequent_renewals")
async def test_leader_whose_key_is_deleted_is_canceled(client):
    with pytest.raises(LeaseLost):
        async with client.campaign("job", "me", ttl=600):
            await client.delete_prefix("job/")
            await asyncio.sleep(TIMEOUT)


@pytest.mark.usefixtures("frequent_renewals")
def test_lock_whose_key_is_deleted_is_lost(server):
    client = server.client()
    with client.lock("job", ttl=600) as lock:
        client.delete_prefix("job/")
        assert lock.lost.wait(TIMEOUT)
        assert not lock.locked()


@pytest.mark.asyncio
@pytest.mark.parametrize("wrap", WAYS)
async def test_block_that_released_through_a_helper_leaves_another_tasks_acquisition(new_lock, wrap):
    lock, steps = new_lock(TIMEOUT), asyncio.Barrier(2)

    async def work():
        await wrap(lock.acquire())
        await steps.wait()
        await steps.wait()
        await lock.release()

    async with lock:
        await wrap(lock.release())
        worker = asyncio.create_task(work())
        await steps.wait()
    assert lock.locked()
    await asyncio.gather(steps.wait(), worker)


@pytest.mark.asyncio
async def test_block_exited_by_another_task_releases_the_lock_although_an_older_block_is_open(new_lock):
    async with new_lock() as lock:
        await lock.release()
        stack = AsyncExitStack()
        await asyncio.create_task(stack.enter_async_context(lock))
        await asyncio.create_task(stack.aclose())
        assert not lock.locked()


@pytest.mark.asyncio
@pytest.mark.parametrize("take", [directly, enter])
async def test_lock_of_an_ended_creator_is_not_given_to_an_unrelated_task(new_lock, take):
    shared = asyncio.Queue()

    async def request():
        shared.put_nowait(await new_lock())

    task = asyncio.create_task(request())
    lock = await shared.get()
    await task
    with pytest.raises(NotAcquired):
        await take(lock)


@pytest.mark.asyncio
async def test_result_of_a_helper_that_nobody_waited_for_can_be_entered(new_lock):
    async def helper():
        return "name", await new_lock()

    task = asyncio.create_task(helper())
    while not task.done():
        await asyncio.sleep(0.01)
    _, lock = task.result()
    assert lock.token == await enter(lock)


@pytest.mark.asyncio
@pytest.mark.usefixtures("frequent_renewals")
@pytest.mark.parametrize("take", [directly, with_wait_for, with_task_group])
async def test_awaiting_a_lost_lock_campaigns_again(client, new_lock, take):
    lock = new_lock()
    token = (await take(lock)).token
    await client.delete_prefix("job/")
    await lock.lost.wait()
    async with new_lock():
        with pytest.raises((NotAcquired, ExceptionGroup)):
            await take(lock)
    await take(lock)
    assert lock.token > token and lock.locked() and not lock.lost.is_set()
    await lock.release()


@pytest.mark.asyncio
async def test_lock_that_a_helper_returns_in_an_object_with_slots_can_be_entered(new_lock):
    async def helper():
        return make_dataclass("Job", ["lock"], slots=True)(await new_lock())

    task = asyncio.create_task(helper())
    while not task.done():
        await asyncio.sleep(0.01)
    lock = task.result().lock
    assert lock.token == await enter(lock)


@pytest.mark.usefixtures("frequent_renewals")
def test_waiting_dispatcher_gets_a_lost_lock_only_after_its_worker_has_released_it(server):
    client = server.client(timeout=TIMEOUT)
    lock = client.lock("job", ttl=3600, wait=TIMEOUT)
    assert lock.acquire()
    token, mutex = lock.token, lock._locking._mutex
    wait_for_mutex = mutex.acquire

    def lose_and_release():
        client.delete_prefix("job/")
        assert lock.lost.wait(TIMEOUT) and not lock.acquire(blocking=False)
        assert (lock.token, lock.locked()) == (token, False)
        with pytest.raises(LeaseLost):
            lock.release()

    def wait_during_job(timeout):
        mutex.acquire = wait_for_mutex
        worker.submit(lose_and_release).result()
        return wait_for_mutex(timeout)

    with ThreadPoolExecutor(1) as worker:
        mutex.acquire = wait_during_job
        assert lock.acquire()
        assert worker.submit(lambda: lock.locked() and lock.token > token).result()
        worker.submit(lambda: lock.release()).result()
    assert client.count("job/") == 0


@pytest.mark.usefixtures("frequent_renewals")
@pytest.mark.parametrize("is_confirmed", [False, True], ids=["unreachable server", "timeout"])
def test_loss_frees_the_lock_if_its_holder_is_not_known_to_wait_for_a_worker(server, is_confirmed):
    client = server.client(timeout=TIMEOUT)
    lock = client.lock("job", ttl=3600, wait=TIMEOUT)
    assert lock.acquire()
    lost, wait_for_mutex = lock.lost, lock._locking._mutex.acquire

    def lose_while_waiting(timeout):
        client.delete_prefix("job/")
        assert lost.wait(TIMEOUT)
        return wait_for_mutex(0 if is_confirmed else timeout)

    check = mock.AsyncMock(side_effect=None if is_confirmed else Unavailable("no server responds"))
    confirm = partial(Candidate.is_known_held, mock.Mock(_check_key=check, _session=mock.Mock(timeout=TIMEOUT)))
    with (
        mock.patch.object(lock._locking.holder, "is_known_held", confirm),
        mock.patch.object(lock._locking._mutex, "acquire", lose_while_waiting),
    ):
        assert lock.acquire() != is_confirmed
    assert (lock.locked() or lock.acquire()) and not lock.lost.is_set()


@pytest.mark.usefixtures("frequent_renewals")
def test_all_threads_see_an_acquisition_that_starts_before_the_client_notices_the_loss(server):
    client = server.client(timeout=TIMEOUT)
    lock = client.lock("job", ttl=3600, wait=TIMEOUT)
    assert lock.acquire()
    client.delete_prefix("job/")
    assert lock.acquire()
    with ThreadPoolExecutor(1) as monitor:
        assert monitor.submit(lock.locked).result()


@pytest.mark.usefixtures("frequent_renewals")
def test_worker_thread_cannot_release_what_its_dispatcher_acquired_after_noticing_the_loss(server):
    client = server.client(timeout=TIMEOUT)
    lock = client.lock("job", ttl=3600, wait=TIMEOUT)
    with ThreadPoolExecutor(1) as worker:
        assert lock.acquire() and worker.submit(lock.locked).result()
        client.delete_prefix("job/")
        assert lock.lost.wait(TIMEOUT) and lock.acquire()
        with pytest.raises(LeaseLost, match="was not released"):
            worker.submit(lambda: lock.release()).result()
        assert lock.lost.is_set() and not lock.locked() and client.count("job/") == 1
        eventually(lambda: not lock._locking.holder._grant._task.is_alive())
        assert not lock.acquire(blocking=False)  # Otherwise, each job's release would end the next job.
        with pytest.raises(LeaseLost):
            worker.submit(lambda: lock.release()).result()
        assert lock.acquire(blocking=False)
        worker.submit(lambda: lock.release()).result()
    assert client.count("job/") == 0


@pytest.mark.usefixtures("frequent_renewals")
@pytest.mark.parametrize("is_ambiguous", [False, True], ids=["by the previous holder", "by a third thread"])
def test_release_after_another_threads_acquisition_ends_it_only_if_the_owner_is_ambiguous(server, is_ambiguous):
    client = server.client(timeout=TIMEOUT)
    lock = client.lock("job", ttl=3600, wait=TIMEOUT)
    with ThreadPoolExecutor(1) as successor, ThreadPoolExecutor(1) as third:
        assert lock.acquire()
        client.delete_prefix("job/")
        assert lock.lost.wait(TIMEOUT) and successor.submit(lambda: lock.acquire()).result()
        with pytest.raises(LeaseLost):
            third.submit(lambda: lock.release()).result() if is_ambiguous else lock.release()
        assert successor.submit(lambda: lock.lost.is_set()).result() == is_ambiguous


@pytest.mark.usefixtures("frequent_renewals")
@pytest.mark.parametrize("is_closed", [False, True])
def test_reuse_warns_once_and_only_after_an_unreleased_loss(server, recwarn, is_closed):
    warnings.simplefilter("always")
    client = server.client(timeout=TIMEOUT)
    lock = client.lock("job", ttl=3600, wait=TIMEOUT)
    for _ in range(3):
        assert lock.acquire()
        client.delete_prefix("job/")
        assert lock.lost.wait(TIMEOUT)
        if is_closed:
            lock.close()
    issued = [(each.category, each.filename) for each in recwarn if "`client.acquire`" in str(each.message)]
    assert issued == [(RuntimeWarning, __file__)] * (not is_closed)


@pytest.mark.asyncio
@pytest.mark.usefixtures("frequent_renewals")
async def test_only_the_new_worker_task_releases_a_lock_that_was_acquired_again(client, new_lock):
    async def work(until):
        await until
        await lock.release()

    lock, finished = new_lock(), asyncio.Event()
    assert await lock.acquire()
    old_worker = asyncio.create_task(work(finished.wait()))
    await client.delete_prefix("job/")
    await lock.lost.wait()
    assert await lock.acquire(timeout=TIMEOUT)
    await asyncio.create_task(work(asyncio.sleep(0)))
    assert await lock.acquire(timeout=TIMEOUT)
    finished.set()
    with pytest.raises(LeaseLost, match="was not released"):
        await old_worker
    assert lock.lost.is_set()


@pytest.mark.asyncio
@pytest.mark.usefixtures("frequent_renewals")
async def test_jobs_of_finished_requests_see_their_own_acquisitions_after_a_loss(client, new_lock):
    lock, tokens, jobs, proceed = new_lock(TIMEOUT), [], [], asyncio.Queue()

    async def job():
        await proceed.get()
        return lock.token, lock.locked()

    async def request():
        await lock.acquire()
        tokens.append(lock.token)
        jobs.append(asyncio.create_task(job()))

    for number in (1, 2):
        task = asyncio.create_task(request())
        while not task.done():  # A task that awaited the request would take over its acquisition.
            await asyncio.sleep(0.01)
        if number == 1:
            await client.delete_prefix("job/")
            await lock.lost.wait()
    for _ in jobs:
        proceed.put_nowait(None)
    while not all(each.done() for each in jobs):
        await asyncio.sleep(0.01)
    assert [each.result() for each in jobs] == [(tokens[0], False), (tokens[1], True)]
    await lock.close()
