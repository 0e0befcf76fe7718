"""Bugs that the client had or could have. The simulation must find each one while its patch is active."""

import asyncio
from dataclasses import replace
from typing import NamedTuple
from unittest.mock import patch

from pyetcd import errors
from pyetcd.client.core import auth, failures, leases, service_registration, session
from pyetcd.client.core.auth import AuthTokenCache
from pyetcd.client.core.election_observer import LeaderWatch
from pyetcd.client.core.failures import RetryAction, classify_failure, to_client_error
from pyetcd.client.core.leases import ClientLease
from pyetcd.client.core.lock_queue import Candidate
from pyetcd.client.core.prefix_cache import PrefixCache
from pyetcd.client.core.transport import UNAVAILABLE, NotSent
from pyetcd.client.core.watching import ResumingWatch


class PlantedBug(NamedTuple):
    """``symptom`` is part of the violation that a cluster of ``members`` shows."""

    owner: object
    attribute: str
    replacement: object
    symptom: str
    first_seed: int = 1  # A later start only shortens the search.
    members: int = 1

    def planted(self):
        return patch.object(self.owner, self.attribute, self.replacement)


async def _revoke_only_before_the_countdown_ends(lease, left, revoke=ClientLease._revoke):
    if left:
        await revoke(lease, left)


def _until_after_the_expiry(lease):
    return max(lease.left, leases.MIN_RENEWAL_TIMEOUT) if lease.left else 0.0


def _resume_after_the_created_response(watch, response, accept=ResumingWatch._accept):
    accept(watch, response)
    watch._next = max(watch._next, response.header.revision + 1)


async def _count_ttl_from_the_response(lease, timeout=None, renew=ClientLease.renew):
    await renew(lease, timeout)
    lease._expires_at = lease._session.transport.now() + lease.ttl


async def _forget_later_predecessors(candidate, predecessor=Candidate._predecessor):
    return None if candidate._watching else await predecessor(candidate)


def _retry_after_a_lost_connection(failure, idempotent):
    return RetryAction.GO_ON if failure.code == UNAVAILABLE else classify_failure(failure, idempotent)


async def _reload_without_deletions(cache, read_again=PrefixCache._read_again):
    cache._fingerprints.clear()
    await read_again(cache)


async def _repeat_reset_logins(cache, login, target, authenticate=AuthTokenCache._authenticate):
    while True:
        try:
            return await authenticate(cache, login, target)
        except NotSent as failure:
            if "was lost" not in failure.text:
                raise


async def _log_in_at_every_member(cache, login, target, authenticate=AuthTokenCache._authenticate):
    others = [replace(target, endpoint=each) for each in cache._transport.connections if each != target.endpoint]
    logins = [authenticate(cache, login, each) for each in (target, *others)]
    token, *_ = await asyncio.gather(*logins, return_exceptions=True)
    if isinstance(token, BaseException):
        raise token
    return token


BUGS = {
    "created-response-moves-resume-point": PlantedBug(
        ResumingWatch, "_accept", _resume_after_the_created_response, "a watch", first_seed=7
    ),
    "lease-counted-from-response": PlantedBug(ClientLease, "renew", _count_ttl_from_the_response, "less at the server"),
    "lock-waits-for-one-predecessor": PlantedBug(Candidate, "_predecessor", _forget_later_predecessors, "overlap"),
    "write-retried-after-lost-connection": PlantedBug(
        session, "classify_failure", _retry_after_a_lost_connection, "found the new key", first_seed=6
    ),
    "reload-keeps-deleted-keys": PlantedBug(
        PrefixCache, "_read_again", _reload_without_deletions, "never existed", first_seed=6
    ),
    "old-auth-revision-not-renewed": PlantedBug(
        failures, "TOKEN_ERRORS", failures.TOKEN_ERRORS - {errors.AuthOldRevision}, "AuthOldRevision", first_seed=15
    ),
    "reset-login-repeated-at-once": PlantedBug(
        AuthTokenCache, "_authenticate", _repeat_reset_logins, "without a pause"
    ),
    "waiter-gets-a-lost-lock": PlantedBug(Candidate, "_check_lease", lambda candidate: None, "with a lost lock"),
    "stale-token-is-raised": PlantedBug(
        session, "_error_after_rejection", lambda failure, is_persistent: to_client_error(failure), "InvalidAuthToken"
    ),
    "slow-login-is-abandoned": PlantedBug(auth, "MIN_LOGIN_TIMEOUT", 0.0, "logged in", first_seed=10),
    "login-at-every-member": PlantedBug(
        AuthTokenCache, "_authenticate", _log_in_at_every_member, "logged in", members=3
    ),
    "pause-causes-logins": PlantedBug(
        AuthTokenCache, "suspect", lambda cache, token: setattr(cache, "_token", None), "logged in"
    ),
    "given-up-lease-is-not-revoked": PlantedBug(
        ClientLease, "_revoke", _revoke_only_before_the_countdown_ends, "nobody holds"
    ),
    "loss-is-reported-late": PlantedBug(
        ClientLease, "_time_for_requests", property(_until_after_the_expiry), "its `lost`"
    ),
    "outage-ends-an-observation": PlantedBug(
        LeaderWatch, "_read_again", LeaderWatch._read, "Observer program ended", first_seed=88
    ),
    "registration-returns-late": PlantedBug(
        service_registration, "delay_after", lambda error, delays: next(delays), "the registry has", first_seed=129
    ),
}
