"""Bugs that the client had. The simulation must find each one while its patch is active."""

from typing import NamedTuple
from unittest.mock import patch

from pyetcd.client.core import auth, leases, service_registration, session
from pyetcd.client.core.auth import AuthTokenCache
from pyetcd.client.core.election_observer import LeaderWatch
from pyetcd.client.core.failures import to_client_error
from pyetcd.client.core.leases import ClientLease
from pyetcd.client.core.lock_queue import Candidate


class PlantedBug(NamedTuple):
    """``symptom`` is part of the violation that a single node shows."""

    owner: object
    attribute: str
    replacement: object
    symptom: str
    first_seed: int = 1  # A later start only shortens the search.

    def planted(self):
        return patch.object(self.owner, self.attribute, self.replacement)


async def _revoke_only_before_the_countdown_ends(lease, left, revoke=ClientLease._revoke):
    if left:
        await revoke(lease, left)


def _until_after_the_expiry(lease):
    return max(lease.left, leases.MIN_RENEWAL_TIMEOUT) if lease.left else 0.0


BUGS = {
    "waiter-gets-a-lost-lock": PlantedBug(Candidate, "_check_lease", lambda candidate: None, "with a lost lock"),
    "stale-token-is-raised": PlantedBug(
        session, "_error_after_rejection", lambda failure, is_persistent: to_client_error(failure), "InvalidAuthToken"
    ),
    "slow-login-is-abandoned": PlantedBug(auth, "MIN_LOGIN_TIMEOUT", 0.0, "logged in"),
    "pause-causes-logins": PlantedBug(
        AuthTokenCache, "suspect", lambda cache, token: setattr(cache, "_token", None), "logged in"
    ),
    "given-up-lease-is-not-revoked": PlantedBug(
        ClientLease, "_revoke", _revoke_only_before_the_countdown_ends, "nobody holds"
    ),
    "loss-is-reported-late": PlantedBug(
        ClientLease, "_time_for_requests", property(_until_after_the_expiry), "overlap", first_seed=69
    ),
    "outage-ends-an-observation": PlantedBug(
        LeaderWatch, "_read_again", LeaderWatch._read, "Observer program ended", first_seed=35
    ),
    "registration-returns-late": PlantedBug(
        service_registration, "delay_after", lambda error, delays: next(delays), "the registry has", first_seed=74
    ),
}
