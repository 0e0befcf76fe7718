"""Generates random scripts for a cluster, with client requests, membership changes, and member and network faults."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

from tests.simulation.seeds import lease_steps, request_steps
from tests.simulation.voter_seeds import fault_steps

STEPS = 60
ALARM_AND_AUTH_STEPS = (
    *("alarm NOSPACE", "alarm CORRUPT", "disarm NOSPACE", "disarm NOSPACE", *["disarm CORRUPT"] * 4),
    *("allow u a c", "forbid u a c", "allow u b z", "forbid u b z", "auth-on", "auth-off"),
)


def members_script(seed: int) -> list[str]:
    """Return a script for a cluster of up to five members. The script may add one member and remove others."""
    random = Random(seed)
    size = random.choice((1, 3, 3, 5))
    members, membership_changes = list(range(1, size + 1)), _changes(random, size)
    steps = [f"seed {seed}", f"members {size}"]
    while len(steps) < STEPS:
        kind = random.random()
        if kind < 0.65:
            steps += _on_random_members(random, members, request_steps(random, len(steps)))
        elif kind < 0.7:
            steps += _on_random_members(random, members, lease_steps(random, len(steps)))
        elif kind < 0.8:
            steps += _on_random_members(random, members, [next(membership_changes, f"lead {random.choice(members)}")])
        elif kind < 0.83:
            steps += _disk_fault(random, random.choice(members))
        else:
            steps += fault_steps(random, [*members, size + 1])
    return steps


def guarded_script(seed: int) -> list[str]:
    """Return a cluster script that also uses alarms, authentication and lease checkpoints."""
    steps, random = members_script(seed), Random(f"guarded {seed}")
    size = int(steps[1].split()[1])
    steps[1] += random.choice(("", " checkpoints"))
    extra_steps = [*_users(random), *(random.choice(ALARM_AND_AUTH_STEPS) for _ in range(random.randint(5, 20)))]
    positions = sorted(random.randint(2, len(steps)) for _ in extra_steps)
    for position, extra_step in zip(reversed(positions), reversed(extra_steps), strict=True):
        steps[position:position] = [f"{extra_step} on={random.randint(1, size)}", f"wait {random.choice((0, 0.05))}"]
    return [f"{step} as=u" if _can_run_as_user(step) and random.random() < 0.3 else step for step in steps]


def _users(random: Random) -> list[str]:
    """Return the steps that add users and enable authentication, or no steps for 30% of the seeds."""
    return ["user root", "user u", "allow u a c", "auth-on"] if random.random() < 0.7 else []


def _can_run_as_user(step: str) -> bool:
    return step.startswith(("put", "get", "delete", "both", "swap", "grant", "revoke", "keep"))


def corrupt_wal_script(seed: int) -> list[str]:
    """Return a script in which the WAL of one of three members is corrupted. The other members must keep serving."""
    random = Random(seed)
    steps = [f"seed {seed}", "members 3", "put a 1 on=1"]
    while len(steps) < STEPS // 2:
        steps += [*_on_random_members(random, [1, 2], request_steps(random, len(steps))), "wait 0.01"]
    steps += [f"damage-log on={random.choice((1, 2, 3))} seed={seed}"]
    while len(steps) < STEPS:
        end = random.choice(("crash", "cut-power"))
        member = random.choice((1, 2, 3))
        steps += _on_random_members(random, [1, 2], request_steps(random, len(steps)))
        steps += random.choice(([], ["wait 0.5"], [f"{end} on={member}", "wait 0.1", f"start on={member}", "wait 3"]))
    return steps


def _disk_fault(random: Random, member: int) -> list[str]:
    """Return steps in which a disk fails or is temporarily full. The member then keeps running or restarts."""
    end = random.choice(([], ["wait 3"], [f"crash on={member}", f"start on={member}"]))
    if random.random() < 0.5:
        return [f"break-disk {random.randint(1, 5)} on={member}", "wait 0.1", *end]
    return [f"fill-disk on={member}", f"put a 1 size=3000 on={member}", "wait 1", *end, f"free-disk on={member}"]


def _on_random_members(random: Random, members: list[int], steps: list[str]) -> list[str]:
    """Send each step to a random member, which can be the member that the script adds."""
    return [f"{step} on={random.choice([*members, len(members) + 1])}" for step in steps]


def _changes(random: Random, size: int) -> Iterator[str]:
    """Yield steps that add one member and remove one or two members.

    Each change is proposed up to three times, because a proposal can be lost.
    """
    new = size + 1
    added = [f"add {new}{random.choice(('', ' learner'))}", f"promote {new}"]
    removed = [f"remove {id}" for id in random.sample(range(1, new), max(1, size // 2))]
    for change in random.choice(([*added, *removed], [*removed, *added], [added[0], removed[0], added[1]])):
        for _ in range(random.randint(1, 3)):
            yield change
        yield f"lead {random.randint(1, new)}"
