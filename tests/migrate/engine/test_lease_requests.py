"""Each lease costs one grant, and no renewal until a part of its TTL has passed."""

from concurrent.futures import ThreadPoolExecutor, wait
from unittest.mock import Mock

import pytest
from pyetcd.migrate.engine import leases
from pyetcd.migrate.errors import MigrateError

IDS = set(range(1, 1201))


@pytest.fixture
def replicator(monkeypatch):
    origin = Mock(live_leases=lambda _: set(IDS), granted_ttls=lambda ids: dict.fromkeys(ids, 30))
    monkeypatch.setattr(leases, "time", Mock(**{"monotonic.return_value": 100.0}))
    monkeypatch.setattr(leases, "grant_leases", Mock(side_effect=lambda _, ttls: ttls))
    monkeypatch.setattr(leases, "renew_leases", Mock(side_effect=lambda _, ids: dict.fromkeys(ids, 30)))
    monkeypatch.setattr(leases, "lease_ids", lambda _: sent(leases.grant_leases))
    monkeypatch.setattr(leases, "describe_leases", Mock(return_value=[]))
    return leases.LeaseReplicator(Mock(), origin, int, Mock(), Mock(), prefix=b"")


def sent(request):
    return sorted(lease for call in request.call_args_list for lease in call.args[1])


def test_lease_that_the_writer_needs_during_a_round_is_granted_once(replicator):
    writes = []

    def grant(_, ttls):
        if ttls and not writes:
            writes.append(None)
            writes[0] = pool.submit(replicator.ensure_granted, IDS)
            wait(writes, 0.1)  # A writer that does not wait repeats the grants during this time.
        return ttls

    leases.grant_leases.side_effect = grant
    with ThreadPoolExecutor(1) as pool:
        replicator.sync()
        writes[0].result()
    assert sent(leases.grant_leases) == sorted(IDS)


def test_new_lease_is_first_renewed_after_a_third_of_its_ttl(replicator):
    replicator.ensure_granted(IDS)
    replicator._renew()
    assert sent(leases.renew_leases) == []
    leases.time.monotonic.return_value += 10
    replicator._renew()
    assert sent(leases.renew_leases) == sorted(IDS)


def test_lease_that_existed_or_whose_grant_got_no_response_is_renewed_at_once(replicator):
    leases.grant_leases.side_effect = [{}, MigrateError("no response")]
    replicator.ensure_granted({1})
    with pytest.raises(MigrateError):
        replicator.ensure_granted({2})
    replicator._renew()
    assert sent(leases.renew_leases) == [1, 2]
