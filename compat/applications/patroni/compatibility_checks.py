"""Run Patroni's storage layer for two PostgreSQL nodes, and let the nodes elect a leader through etcd."""

from __future__ import annotations

import time
from typing import Any

from output import HOST, PORT, describe, restart, say
from patroni.dcs import get_dcs
from patroni.exceptions import DCSError

TTL_SECONDS = 6
WAIT_SECONDS = 30.0


def node(name: str) -> Any:
    """Return the etcd client of one Patroni node, configured as the Patroni daemon configures it.

    Patroni normally connects to the addresses in the member list, but the test servers do not listen on the port that
    they advertise. The ``use_proxies`` setting makes Patroni use the configured address instead.
    """
    store = {"host": f"{HOST}:{PORT}", "use_proxies": True}
    timing = {"ttl": TTL_SECONDS, "loop_wait": 1, "retry_timeout": 5}
    return get_dcs({"etcd3": store, "scope": "demo", "name": name, "namespace": "/service/", **timing})


def wait_until(condition: Any) -> bool:
    """Poll ``condition`` for up to WAIT_SECONDS, and return whether it became true."""
    end = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < end:
        if condition():
            return True
        time.sleep(0.2)
    return False


def poll_cluster(dcs: Any, find: Any) -> object:
    """Poll Patroni's cluster state until ``find(state)`` returns a true value, and return the result of ``find``.

    ``dcs`` is the etcd client of one Patroni node. Polling is necessary because each Patroni node has its own watch, so
    a change reaches the nodes at different times.
    """
    found: list[Any] = []

    def there() -> bool:
        found[:] = [find(dcs.get_cluster())]
        return bool(found[0])

    return found[0] if wait_until(there) else "nothing"


def leader_of(dcs: Any) -> str | None:
    leader = dcs.get_cluster().leader
    return str(leader.name) if leader else None


def initialize(a: Any, b: Any) -> None:
    say("initialize", bool(a.initialize(create_new=True, sysid="4711")))
    say("initialize", bool(b.initialize(create_new=True, sysid="4712")))
    say("initialize", poll_cluster(b, lambda cluster: cluster.initialize))
    say(
        "initialize",
        a.set_config_value('{"ttl": 6}'),
        poll_cluster(b, lambda cluster: cluster.config and cluster.config.data),
    )


def members(a: Any, b: Any) -> None:
    for dcs, port in ((a, 5432), (b, 5433)):
        data = {"conn_url": f"postgres://127.0.0.1:{port}/postgres", "state": "running", "role": "replica"}
        say("members", dcs.touch_member(data), dcs.touch_member(data))
    both = poll_cluster(a, lambda cluster: len(cluster.members) == 2 and cluster.members)
    say("members", sorted((one.name, one.data["conn_url"]) for one in both))  # type: ignore[attr-defined]


def leader(a: Any, b: Any) -> None:
    say("leader", bool(a.attempt_to_acquire_leader()), bool(b.attempt_to_acquire_leader()))
    say("leader", wait_until(lambda: leader_of(b) == "a"), wait_until(lambda: leader_of(a) == "a"))
    say("leader", "update", a.update_leader(a.get_cluster(), 1000, {"slot": 7}, ["a"]))
    say(
        "status",
        poll_cluster(b, lambda cluster: cluster.status.last_lsn),
        poll_cluster(b, lambda cluster: dict(cluster.status.slots)),
    )
    say("status", "history", a.set_history_value("[[1, 2]]"))
    say("status", poll_cluster(b, lambda cluster: cluster.history and cluster.history.lines))
    say("status", "sync", bool(a.write_sync_state("a", ["b"], 0)), poll_cluster(b, lambda cluster: cluster.sync.leader))


def failover(a: Any, b: Any) -> None:
    say("failover", a.manual_failover("a", "b", site=None))
    say("failover", poll_cluster(b, lambda cluster: cluster.failover and cluster.failover.candidate))
    say("failover", a.delete_leader(a.get_cluster().leader), wait_until(lambda: leader_of(b) is None))
    say("failover", bool(b.attempt_to_acquire_leader()), wait_until(lambda: leader_of(a) == "b"))


def ttl(a: Any, b: Any) -> None:
    """Wait until the lease of the Patroni leader ``b`` expires, and then make the Patroni node ``a`` the leader."""
    say("ttl", wait_until(lambda: leader_of(a) is None), bool(a.attempt_to_acquire_leader()))
    say("ttl", wait_until(lambda: leader_of(b) == "a"))


def reconnect(a: Any, b: Any) -> None:
    restart()

    def leads() -> bool:
        """Make the Patroni client ``a`` renew its leader lock, and return whether that succeeded.

        If the lock has expired, the client tries to acquire it again.
        """
        try:
            cluster = a.get_cluster()
            return bool(a.update_leader(cluster, 2000) if cluster.leader else a.attempt_to_acquire_leader())
        except DCSError:
            return False

    say("reconnect", wait_until(leads), wait_until(lambda: leader_of(b) == "a"))


def main() -> None:
    a, b = node("a"), node("b")
    for part in (initialize, members, leader, failover, ttl, reconnect):
        try:
            part(a, b)
        except Exception as error:
            say(part.__name__, "!broken", describe(error))


if __name__ == "__main__":
    main()
