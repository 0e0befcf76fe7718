"""The client core at the end of an outage, on a fake transport. tests/simulation/python_client searches for more."""

from contextlib import suppress
from unittest.mock import Mock

import grpc
import pytest

from pyetcd import errors
from pyetcd.client.channels import Places, to_call_failed
from pyetcd.client.core.auth import AuthTokenCache, Login
from pyetcd.client.core.failures import OutcomeUnknown, to_client_error
from pyetcd.client.core.key_codec import Range
from pyetcd.client.core.leases import ClientLease
from pyetcd.client.core.lock_queue import Candidate
from pyetcd.client.core.revocations import revoke_in_background
from pyetcd.client.core.rpc_methods import AUTHENTICATE
from pyetcd.client.core.service_registration import Instance, RegisteredKey
from pyetcd.client.core.transport import UNAVAILABLE, CallFailed, NotSent, Target
from pyetcd.client.core.watching import ResumingWatch
from pyetcd.client.sync.coroutine_runner import run
from pyetcd.pb import rpc_pb2 as rpc
from tests.client.fake_transports import Member, Over, Scripted, store

REFUSED = NotSent(UNAVAILABLE, "a cannot be reached: certificate verify failed")
REJECTED = CallFailed(16, "etcdserver: invalid auth token")
TOKEN = rpc.AuthenticateResponse(token="token").SerializeToString()


def refuse(name):
    raise REFUSED


def lapsed_lease(member):
    grant = ClientLease(member.space().session)
    run(grant.open(10))
    member.clock += 11
    member.asked.clear()
    return grant


def test_waiter_whose_renewals_have_ended_joins_the_queue_again():
    def end_first_renewals(name):
        if name == "Txn" and member.asked.count("LeaseGrant") == 1 and member.work:
            member.closed = True
            with suppress(Over):
                run(member.work.pop())

    member, lost = Member(end_first_renewals), []
    candidate = Candidate(member.space(), "jobs", "", lambda: lost.append(True))
    run(candidate.open(10, None))
    member.work.pop().close()
    assert candidate.holds_lock and not lost
    assert member.asked == ["LeaseGrant", "Txn", "Txn", "LeaseRevoke", "LeaseGrant", "Txn", "Txn"]


@pytest.mark.parametrize(
    "start",
    [
        lambda space: Candidate(space, "jobs", "", lambda: None).open(10, None),
        lambda space: RegisteredKey(space, "web", Instance("a:80"), 10).open(),
    ],
    ids=["lock", "registration"],
)
def test_unanswered_write_that_the_client_undoes_raises_unavailable(start):
    def lose_responses(name):
        if name in ("Txn", "Put"):
            raise CallFailed(UNAVAILABLE, "cut")

    member = Member(lose_responses)
    with pytest.raises(errors.Unavailable, match="cut"):
        run(start(member.space()))
    for work in member.work:
        run(work) if work.__name__ == "close" else work.close()
    assert member.asked[-1] == "LeaseRevoke"


@pytest.mark.parametrize("text", ["context deadline exceeded", "etcdserver: request timed out"])
def test_write_that_a_proxy_reports_as_timed_out_has_an_unknown_outcome(text):
    status = Mock(code=lambda: grpc.StatusCode.UNKNOWN, details=lambda: text)
    failure = to_call_failed(status, Target("a:1", "", 5), Places("a:1"))
    assert type(to_client_error(failure, writes=True)) is OutcomeUnknown
    assert isinstance(to_client_error(failure), errors.Unavailable)


def test_token_that_is_rejected_just_before_the_deadline_raises_unavailable():
    def answer(target, path):
        if path == AUTHENTICATE.path:
            return TOKEN
        transport.clock = 4.95
        raise REJECTED

    keys, transport = store(answer, login=Login("u", "p"))
    with pytest.raises(errors.Unavailable, match="invalid auth token") as caught:
        run(keys.put("x", "1"))
    assert type(caught.value) is errors.Unavailable


def test_server_that_rejects_every_new_token_raises_invalid_auth_token():
    def answer(target, path):
        transport.clock += 0.05
        if path == AUTHENTICATE.path:
            return TOKEN
        raise REJECTED

    keys, transport = store(answer, login=Login("u", "p"))
    with pytest.raises(errors.InvalidAuthToken):
        run(keys.get("x"))


def test_lease_is_revoked_once_even_after_its_countdown_has_ended():
    grant = lapsed_lease(member := Member())
    for _ in range(2):
        run(grant.close())
    assert member.asked == ["LeaseRevoke"]


def test_released_leases_share_one_short_wait_and_are_revoked_when_a_long_outage_ends():
    member, waits, works = Member(), [], []
    session = member.space().session
    grants = [ClientLease(session) for _ in range(3)]
    for number, grant in enumerate(grants, 1):
        member.answers["LeaseGrant"] = rpc.LeaseGrantResponse(ID=number, TTL=10)
        run(grant.open(10))

    async def time_out(key, work, seconds):
        waits.append(seconds)
        works.append(work)
        raise TimeoutError

    member.clock, member.run_shared = 11, time_out
    for grant in grants:
        run(grant.close())
    assert waits == [0.5]
    del member.run_shared
    member.before = lambda name: member.clock < 600 and refuse(name)
    run(works[0]())
    assert 600 <= member.clock < 603 and member.asked[-3:] == ["LeaseRevoke"] * 3


def test_queued_revocations_are_sent_concurrently_only_after_the_outage():
    member, in_flight, waited = Member(), {}, []
    session = member.space().session

    async def respond_only_during_a_wait(key, work, seconds):
        if key[0] != "revocation attempt":
            return await work()
        in_flight.setdefault(key, work)
        if not seconds:
            raise TimeoutError
        waited.append(len(in_flight))
        while in_flight:
            await in_flight.popitem()[1]()

    def release_more(name):
        session.pending_revocations += range(2, 71)
        member.before = lambda name: member.clock < 20 and refuse(name)
        refuse(name)

    member.run_shared, member.before = respond_only_during_a_wait, release_more
    run(revoke_in_background(session, 1, 0.0))
    assert waited == [32, 32, 5] and not session.pending_revocations


def test_lease_is_revoked_if_it_is_released_while_the_previous_revocation_task_is_ending():
    member, ending = Member(), set()
    session = member.space().session

    async def join_ending_task(key, work, seconds):
        if key not in ending:
            ending.add(key)
            await work()

    member.run_shared = join_ending_task
    for lease in (1, 2):
        run(revoke_in_background(session, lease, 0.0))
    assert member.asked == ["LeaseRevoke"] * 2


def test_release_after_a_loss_raises_no_error_if_the_server_rejects_the_revocation():
    def deny(name):
        raise CallFailed(7, "etcdserver: permission denied")

    grant = lapsed_lease(member := Member())
    member.before = deny
    run(grant.close())
    assert member.asked == ["LeaseRevoke"] and not member.work


def test_second_login_may_start_only_if_the_first_one_is_overdue():
    def answer(target, path):
        for transport.clock in (19, 21):  # Other requests arrive while the login is in flight.
            with suppress(NotSent):
                run(tokens.token("a", 5, None, False))
        return TOKEN

    async def run_first(key, work, seconds):
        keys.append(key)
        if len(keys) > 1:
            raise TimeoutError
        return await work()

    transport, keys = Scripted(answer), []
    transport.run_shared = run_first
    tokens = AuthTokenCache(transport, Login("u", "p"), 5)
    assert run(tokens.token("a", 5, None, False)) == "token"
    assert keys[0] == keys[1] != keys[2]


def test_watch_that_cannot_connect_names_the_cause():
    async def refuse_stream(*arguments):
        raise REFUSED

    member = Member(refuse)
    member.open = refuse_stream
    with pytest.raises(errors.Unavailable, match="certificate verify failed"):
        run(ResumingWatch(member.space(), Range(b"a")).open())
