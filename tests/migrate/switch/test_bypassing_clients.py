"""Which of the clients that remain during a hold undo the switch."""

from dataclasses import replace

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.preflight.source_metrics import local_counters, parse_counters
from pyetcd.migrate.switch.bypassing_clients import HoldCheck
from pyetcd.migrate.switch.options import CutoverOptions


class SimulatedPause:
    seconds = 0.0

    @property
    def remaining(self):
        return 5 - self.seconds

    def sleep(self, seconds):
        self.seconds += seconds


def calls(method, interval, *, is_stream=False, start=0.0, end=99.0):
    return lambda now: (f"/etcdserverpb.{method}", is_stream, *[int((min(now, end) + start) / interval)] * 2)


def stream(method, end=99.0):
    return lambda now: (f"/{method}", True, 1, int(now > end))


CLIENTS = {  # the outcomes with --proxy and with custom commands
    "watch that closes late": (stream("etcdserverpb.Watch/Watch", 1), "passes", "warns"),
    "watcher": (stream("etcdserverpb.Watch/Watch"), "undoes", "warns"),
    "snapshot": (stream("etcdserverpb.Maintenance/Snapshot"), "undoes", "passes"),
    "renewal stream": (stream("etcdserverpb.Lease/LeaseKeepAlive"), "undoes", "undoes"),
    "single renewals": (calls("Lease/LeaseKeepAlive", 0.2, is_stream=True), "undoes", "undoes"),
    "busy writer": (calls("KV/Put", 0.001), "undoes", "undoes"),
    "slow writer": (calls("KV/Txn", 1, start=0.99), "undoes", "undoes"),
    "client that is being stopped": (calls("Lease/LeaseRevoke", 0.01, end=0.015), "undoes", "warns"),
    "burst that ends": (calls("KV/Put", 0.01, end=0.5), "undoes", "undoes"),
    "health probe": (calls("KV/Range", 0.001), "warns", "warns"),
    "health stream": (stream("grpc.health.v1.Health/Watch"), "passes", "passes"),
}


def outcome(client, revision=lambda now: 0, **options):
    pause = SimulatedPause()

    def read():
        return {"member": replace(local_counters([client(pause.seconds)]), revision=revision(pause.seconds))}

    try:
        warnings = HoldCheck("the source", CutoverOptions(**options), read, tolerates_readers=True).run(pause)
    except MigrateError as error:
        assert "member discovery" in str(error) and "backup" in str(error)
        return "undoes"
    return "warns" if warnings else "passes"


@pytest.mark.parametrize("name", CLIENTS)
def test_remaining_client_undoes_the_switch_only_if_it_is_harmful_and_not_accepted(name):
    client, *expected = CLIENTS[name]
    assert [outcome(client, proxy="dir"), outcome(client, hold_command="true")] == expected
    if "undoes" in expected:
        assert outcome(client, proxy="dir", accept_unfenced_clients=True) == "warns"


def test_read_only_transactions_during_a_custom_hold_only_cause_a_warning():
    assert outcome(calls("KV/Txn", 0.1), lambda now: 7, hold_command="true") == "warns"


def test_transaction_that_commits_after_the_next_reading_undoes_a_custom_hold():
    assert outcome(calls("KV/Txn", 0.01, end=0.015), lambda now: 7 + (now > 0.1), hold_command="true") == "undoes"


def test_transactions_without_a_change_undo_a_proxy_hold():
    assert outcome(calls("KV/Txn", 0.1), lambda now: 7, proxy="dir") == "undoes"


def test_revision_in_exponent_notation_is_parsed_exactly():
    page = b'etcd_server_id{server_id="a"} 1\netcd_debugging_mvcc_current_revision 1.2345678e+07\n'
    assert parse_counters(page).revision == 12_345_678
