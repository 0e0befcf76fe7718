"""The client core at the end of an outage, on a fake transport. tests/simulation/python_client searches for more."""

from contextlib import suppress

import pytest

from pyetcd import errors
from pyetcd.client.core.auth import Login
from pyetcd.client.core.key_codec import Range
from pyetcd.client.core.leases import ClientLease
from pyetcd.client.core.lock_queue import Candidate
from pyetcd.client.core.rpc_methods import AUTHENTICATE
from pyetcd.client.core.transport import UNAVAILABLE, CallFailed, NotSent
from pyetcd.client.core.watching import ResumingWatch
from pyetcd.client.sync.coroutine_runner import run
from pyetcd.pb import rpc_pb2 as rpc
from tests.client.fake_transports import Member, Over, store

REFUSED = NotSent(UNAVAILABLE, "a cannot be reached: certificate verify failed")
REJECTED = CallFailed(16, "etcdserver: invalid auth token")
TOKEN = rpc.AuthenticateResponse(token="token").SerializeToString()


def refuse(name):
    raise REFUSED


def lapsed_lease(member):
    grant = ClientLease(member.space().session)
    grant.repeats_revocation = True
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


def test_release_after_a_loss_returns_at_once_and_revokes_when_a_long_outage_ends():
    grant = lapsed_lease(member := Member())
    member.before, released_at = lambda name: member.clock < 600 and refuse(name), member.clock
    run(grant.close())
    assert member.clock == released_at
    run(member.work.pop())
    assert 600 <= member.clock < 603 and member.asked[-1] == "LeaseRevoke"


def test_release_after_a_loss_raises_no_error_if_the_server_rejects_the_revocation():
    def deny(name):
        raise CallFailed(7, "etcdserver: permission denied")

    grant = lapsed_lease(member := Member())
    member.before = deny
    run(grant.close())
    assert member.asked == ["LeaseRevoke"] and not member.work


def test_watch_that_cannot_connect_names_the_cause():
    async def refuse_stream(*arguments):
        raise REFUSED

    member = Member(refuse)
    member.open = refuse_stream
    with pytest.raises(errors.Unavailable, match="certificate verify failed"):
        run(ResumingWatch(member.space(), Range(b"a")).open())
