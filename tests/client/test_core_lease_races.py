"""Leases and lease-based resources in race conditions that a real server cannot reproduce on demand."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from dataclasses import dataclass
from random import Random

import pytest

from pyetcd.client.core.election_observer import LeaderWatch
from pyetcd.client.core.failures import ClientClosed
from pyetcd.client.core.leases import ClientLease
from pyetcd.client.core.lock_queue import Candidate
from pyetcd.client.core.prefix_cache import PrefixCache, ignore
from pyetcd.client.core.service_registration import Instance, RegisteredKey
from pyetcd.client.core.transport import UNAVAILABLE, CallFailed
from pyetcd.client.sync.coroutine_runner import run
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from tests.client.fake_transports import Member, Over


@dataclass
class Renewed:
    """The history of a lease whose renewals failed at random."""

    sent: list[float]
    """The times at which the successful renewals were sent."""
    lost: float


def kept(seed: int, seconds: float) -> Renewed:
    """Keep a ten-second lease alive until it is lost. After ``seconds``, every renewal fails."""
    chance = Random(seed)
    member = Member()
    sent = [0.0]

    def answer(name: str) -> None:
        if name != "LeaseKeepAlive":
            return
        began = member.clock
        member.clock += chance.random() / 10
        if member.clock > seconds or chance.random() < 0.5:
            raise CallFailed(*chance.choice([(8, "etcdserver: too many requests"), (UNAVAILABLE, "cut")]))
        sent.append(began)

    member.before = answer
    member.answers["LeaseKeepAlive"] = rpc.LeaseKeepAliveResponse(ID=5, TTL=10)
    grant = ClientLease(member.space().session)
    run(grant.open(10))
    run(grant.renew_until_lost())
    return Renewed(sent, member.clock)


@pytest.mark.parametrize("seed", range(20))
def test_lease_with_failing_renewals_is_marked_lost_one_ttl_after_the_last_successful_renewal(seed: int) -> None:
    renewed = kept(seed, 100)
    assert renewed.sent[-1] > 90
    assert 9.5 < renewed.lost - renewed.sent[-1] <= 10


def test_client_marks_a_lease_as_lost_as_soon_as_the_server_reports_the_lease_as_missing() -> None:
    member = Member()
    lost: list[float] = []
    grant = ClientLease(member.space().session, lambda: lost.append(member.clock))
    run(grant.open(10))
    run(grant.renew_until_lost())
    assert lost == [pytest.approx(10 / 3)]
    assert member.asked == ["LeaseGrant", "LeaseKeepAlive"]


def test_lock_request_fails_if_the_client_closes_just_before_the_lock_is_acquired() -> None:
    def close(name: str) -> None:
        if member.closed and name != "Txn":
            raise ClientClosed("the client is closed")
        if name == "Txn" and member.work:
            member.closed = True
            with suppress(Over):
                run(member.work.pop())

    member = Member(close)
    with pytest.raises(ClientClosed):
        run(Candidate(member.space(), "jobs", "", lambda: None).open(10, None))


def test_service_registration_is_retried_until_it_succeeds() -> None:
    def fail(name: str) -> None:
        if name == "Put" and member.asked.count("LeaseGrant") == 2:
            raise CallFailed(UNAVAILABLE, "cut")
        member.closed = name == "Put" and member.asked.count("LeaseGrant") == 3

    member = Member(fail)
    run(RegisteredKey(member.space(), "web", Instance("10.0.0.1:80"), 10).open())
    with suppress(Over):
        run(member.work.pop())
    assert member.asked[-3:] == ["LeaseRevoke", "LeaseGrant", "Put"]


@pytest.mark.parametrize("moment", ["LeaseKeepAlive", "LeaseGrant"])
def test_service_is_not_registered_again_after_the_registration_object_is_closed(moment: str) -> None:
    def close(name: str) -> None:
        if name == moment:
            member.closed = True
            run(registered.close())

    member = Member()
    registered = RegisteredKey(member.space(), "web", Instance("10.0.0.1:80"), 10)
    run(registered.open())
    member.before = close
    with suppress(Over):
        run(member.work.pop())
    assert member.asked[-2:] == [moment, "LeaseRevoke"]


def test_election_observer_continues_after_compaction() -> None:
    def leads(name: bytes, revision: int) -> rpc.RangeResponse:
        return rpc.RangeResponse(kvs=[kv.KeyValue(key=b"e/" + name, create_revision=revision, version=1)])

    member = Member()
    observing = LeaderWatch(member.space(), "e")
    member.answers["Range"] = leads(b"1", 3)
    run(observing.open())
    for name, revision in ((b"1", 3), (b"2", 50)):
        member.answers["Range"] = leads(name, revision)
        reported = run(observing.next())
        assert reported is not None and reported[0] is not None and reported[0].create_revision == revision
    assert member.asked == ["Range", "Watch", "Range"]


def test_prefix_cache_closed_during_reload_does_not_start_a_new_watch() -> None:
    def close(name: str) -> None:
        if member.closed:
            raise Over
        member.closed = True
        run(copy.close())

    member = Member()
    copy = PrefixCache(member.space(), "app/", bytes.decode, ignore, lambda: None, nullcontext())
    run(copy.open())
    copy.start_watching()
    member.before = close
    with suppress(Over):
        run(member.work.pop())
    assert member.asked == ["Range", "Watch", "Range"]
