"""Generates random scripts for a cluster under continuous load, with overlapping faults that mostly hit the leader.

A script repeats one episode three times with random variations: a condition degrades the cluster, faults hit members,
and the faults are repaired. Each seed concentrates on one condition and one fault, because most bugs need a specific
pair and the right timing. Any 35 consecutive seeds cover all pairs. Other conditions and faults are mixed in rarely.
Some scripts end with two failovers in quick succession.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random

EPISODES = 3
TARGETS = (*["leader"] * 6, "follower", "earlier")
WAITS = (["await-leader"], ["await-leader", "wait 1"], *[["await-leader", "wait 4"]] * 3, ["await-leader", "wait 8"])
REPAIRS = ("resume-all", "start-all", "release", "heal-network", "heal-all")
"""In this order, a deposed leader runs and receives old messages before it learns of its successor."""
Steps = Callable[[Random], list[str]]


def failover_script(seed: int) -> list[str]:
    """Return a script in which the cluster degrades, loses members and recovers several times."""
    random = Random(f"failover {seed}")
    size = 5 if random.random() < 0.15 else 3
    options = [word for word in ("checkpoints", "no-pre-vote", "long-log") if random.random() < 0.5]
    options += ["old-reads"] * (seed % 2)
    steps = [f"seed {seed}", " ".join((f"members {size}", *options)), *_load(random, size)]
    for _ in range(EPISODES):
        steps += _episode(random, CONDITIONS[seed % len(CONDITIONS)], FAULTS[seed % len(FAULTS)])
    return [*steps, *(_successive_failovers(random) if random.random() < 0.3 else []), "settle"]


def _load(random: Random, size: int) -> list[str]:
    members = random.sample(range(1, size + 1), size)
    steps = [f"holder 5 ttl=9 renewals=5 on={member}" for member in members[:2]]
    steps += [f"holder 0.8 renewals=2 on={member}" for member in members[1:3]]
    for member in members[:3]:
        steps += [f"watch a z on={member}", f"writer {random.choice((0.7, 2))} on={member}"]
        steps += [f"reader {random.choice((0.3, 0.6))} on={member}", f"holder 0.3 renewals=100 on={member}"]
    return steps


def _episode(random: Random, condition: Steps, fault: Steps) -> list[str]:
    steps = condition(random) if random.random() < 0.85 else []
    if random.random() < 0.3:
        steps += random.choice([other for other in (*CONDITIONS, *[_held_messages] * 5) if other != condition])(random)
    steps += [f"wait {random.choice((0.1, 1, 2))}"]
    for each in (fault, *random.choice(([], [], [], [], [fault], [random.choice(FAULTS)]))):
        steps += [f"target {random.choice(TARGETS)}", *each(random), *random.choice(WAITS)]
    for repair in REPAIRS if random.random() < 0.6 else random.sample(REPAIRS, len(REPAIRS)):
        steps += [repair, f"wait {random.choice((0, 0.05, 0.3, 0.5))}"]
    if random.random() < 0.3:
        steps += ["target earlier", *_restart(random)]
    return [*steps, "wait 1"]


def _successive_failovers(random: Random) -> list[str]:
    """Make a leader return with uncommitted entries just as its successor fails, as in figure 8 of the Raft paper."""
    steps = ["wait 3", "target leader", "isolate target", *_burst(random), "await-leader", "wait 0.2"]
    steps += ["target leader", "heal-network", *random.choice((["isolate target"], _crash(random))), "await-leader"]
    return [*steps, "wait 1"]


# -- conditions that degrade the cluster ----------------------------------------------------------------------------


def _held_messages(random: Random) -> list[str]:
    return ["target leader", f"hold {random.choice((0.3, 0.5))} target", "repeats 0.5", "wait 2"]


def _bad_network(random: Random) -> list[str]:
    return [f"loss {random.choice((0, 0.2))}", f"delay {random.choice((0.05, 0.5))}", "repeats 0.2"]


def _lost_appends(random: Random) -> list[str]:
    return ["lose-appends"]


def _slow_applies(random: Random) -> list[str]:
    target = f"target {random.choice(('leader', 'follower'))}"
    if random.random() < 0.7:
        return [target, f"slow-apply {random.choice((0.1, 0.5))} on=target", *_burst(random)]
    seconds = random.choice((0.5, 1, 2))
    large_entry = [
        "bulk-put k on=leader",
        "wait 0.2",
        target,
        f"slow-apply {seconds} on=target",
        "delete k l on=leader",
    ]
    # The member also falls behind in its log while it works on the entry.
    return [*large_entry, "wait 0.2", "isolate target", f"wait {3.5 * seconds}", "heal-network", "wait 0.5"]


def _slow_disk(random: Random) -> list[str]:
    return [f"target {random.choice(('leader', 'follower'))}", f"slow-disk {random.choice((0.05, 0.2))} on=target"]


CONDITIONS: list[Steps] = [_held_messages, _bad_network, _lost_appends, _slow_applies, _slow_disk]

# -- faults of the target -------------------------------------------------------------------------------------------


def _partition(random: Random) -> list[str]:
    successor = random.choice(([], ["isolate-next-leader"]))
    return ["isolate target", *successor, *random.choice(([], _burst(random)))]


def _refused_connections(random: Random) -> list[str]:
    return ["refuse target", *random.choice(([], *[["isolate target"]] * 3))]


def _pause(random: Random) -> list[str]:
    return ["pause on=target", *random.choice(([], *[["isolate target"]] * 3))]


def _disk_stall(random: Random) -> list[str]:
    # A slow disk moves WAL writes from the event loop to the worker thread.
    slow_already = random.choice(([], *[["slow-disk 0.05 on=target", "wait 1"]] * 3))
    return [*slow_already, f"stall-disk {random.choice((2, 6, 9))} on=target"]


def _crash(random: Random) -> list[str]:
    when = random.choice(("", "", f" at={random.randint(1, 5)}"))
    return [f"{random.choice(('crash', 'cut-power'))} on=target seed={random.randint(0, 99)}{when}"]


def _restart(random: Random) -> list[str]:
    return [*random.choice((["stop on=target"], _crash(random))), "wait 0.01", "start on=target"]


def _administration(random: Random) -> list[str]:
    new = random.randint(6, 7)
    changes = ([f"add {new} on=leader"], [f"add {new} learner on=leader", "wait 1", f"promote {new} on=leader"])
    return random.choice((*changes, ["remove target on=leader"], ["target follower", "lead target on=leader"]))


def _burst(random: Random) -> list[str]:
    return [f"put b {random.getrandbits(32)} together on=target" for _ in range(random.choice((5, 30)))]


FAULTS: list[Steps] = [_partition, _refused_connections, _pause, _disk_stall, _crash, _pause, _administration]
