"""Generates random scripts by swarm testing: each seed combines its own random subset of all features.

Leaving features out matters as much as combining them, because one feature can hide the bugs of another. For example,
frequent crashes repair a state that is wrong only in memory. episodes.py generates the faults.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from random import Random

from tests.simulation.episodes import Episodes
from tests.simulation.thresholds import threshold_steps

REQUESTS = {
    "transactions": ("txn", "txn", "history-txn", "swap", "delete"),
    "large-requests": ("large", "fill"),
    "big-values": ("big-value",),
    "reads": ("read", "read", "read"),
    "compactions": ("compact", "hash"),
    "leases": ("lease", "lease", "many-leases"),
    "watches": ("watch", "watch-group", "progress"),
    "slow-clients": ("slow-client", "cancel"),
    "auth": ("auth", "auth", "access", "login"),
    "alarms": ("alarm",),
}
"""The kinds of request that each feature adds to the load."""
MEMBER_OPTIONS = ("checkpoints", "no-pre-vote", "old-reads")
FEATURES = {
    **dict.fromkeys(REQUESTS, 0.65),
    **dict.fromkeys(("auth", "alarms"), 0.3),
    **dict.fromkeys(MEMBER_OPTIONS, 0.4),
    **dict.fromkeys(("membership", "disk-errors", "read-errors", "shutdowns", "pauses", "failovers"), 0.5),
    **dict.fromkeys(("crashes", "partitions"), 0.8),
    "slow-round-trips": 0.3,
    "thousand-keys": 0.02,  # These seeds are slow, but they reach the real thresholds of the mypyc build.
}
"""The probability with which a seed enables each feature."""
SINGLE_NODE = 0
SHAPES = (SINGLE_NODE, 1, 1, 1, 2, 3, 3, 3, 3, 3, 4, 5)
"""The number of founding members. A single founder grows into a cluster, but SINGLE_NODE stays alone."""
EPISODES = 8


def swarm_script(seed: int, shapes: Sequence[int] = SHAPES, required: Collection[str] = ()) -> list[str]:
    """Return a script that has one of ``shapes``, and the ``required`` features in addition to random ones."""
    random = Random(f"swarm {seed}")
    size = random.choice(shapes)
    features = {name for name, chance in FEATURES.items() if random.random() < chance or name in required}
    kinds = ["put", "put", "get", *(kind for name in REQUESTS if name in features for kind in REQUESTS[name])]
    cluster = " ".join((f"members {size}", *(name for name in MEMBER_OPTIONS if name in features)))
    steps = [f"seed {seed}", *threshold_steps(random), cluster if size else "member 1"]
    if "auth" in features:
        steps += ["user root", "user u", "allow u a k08", "wait 0.1", "auth-on"]
    episodes = Episodes(random, features, size, " ".join(kinds))
    steps += episodes.load()
    growth = random.choice((0, 1, 2)) if size == 1 else None
    for number in range(EPISODES):
        steps += episodes.grow() if number == growth else episodes.next()
    if "read-errors" in features:
        steps += episodes.read_errors()
    if size and "slow-round-trips" in features:
        steps += [
            f"slow-round-trips 24 {random.choice(('disk', 'network'))} on={random.choice(('leader', 'follower'))}"
        ]
    return [*steps, *["settle"] * (random.random() < 0.5)]


def single_node_script(seed: int) -> list[str]:
    """Return a script that runs without the Raft extension."""
    return swarm_script(seed, [SINGLE_NODE])


def members_script(seed: int) -> list[str]:
    return swarm_script(seed, SHAPES[1:], ["membership"])


def guarded_script(seed: int) -> list[str]:
    return swarm_script(seed, SHAPES[1:], ["auth", "alarms"])


def failover_script(seed: int) -> list[str]:
    return swarm_script(seed, (3, 3, 3, 5), ["failovers", "leases", "partitions", "pauses"])


def corrupt_wal_script(seed: int) -> list[str]:
    """Return a script in which the WAL of one of three members is corrupted. The other members must keep serving.

    This fault is not a feature of the swarm, because Raft's guarantees assume that synced data survives.
    """
    random = Random(seed)
    steps = [f"seed {seed}", "members 3", "load 0.1 put big-value txn get compact", "wait 1"]
    steps += [f"damage-log on=any seed={seed}"]
    for _ in range(3):
        steps += ["wait 1", f"{random.choice(('crash', 'cut-power'))} on=any", "wait 0.1", "start-all"]
    return steps
