"""Generates random scripts for a cluster of bare Raft cores."""

from __future__ import annotations

from random import Random

STEPS = 40


def voters_script(seed: int) -> list[str]:
    """Return a script for three or five voters, with proposals and with process, disk and network faults."""
    random = Random(seed)
    size = random.choice((3, 3, 5))
    steps = [f"seed {seed}", f"voters {size}"]
    while len(steps) < STEPS:
        steps += _random_steps(random, list(range(1, size + 1)))
    return steps


def _random_steps(random: Random, members: list[int]) -> list[str]:
    if random.random() < 0.3:
        to = random.choice(members)
        return [f"propose on={to} count={random.choice((1, 3, 30))}{random.choice(('', ' size=700'))}"]
    return fault_steps(random, members)


def fault_steps(random: Random, members: list[int]) -> list[str]:
    """Return the steps of a random wait, crash, stall, disk fault or network fault."""
    member, *others = random.sample(members, random.randint(2, len(members)))
    crash = f"{random.choice(('crash', 'cut-power'))} on={member} seed={random.randint(0, 99)}"
    choices = {
        (f"wait {random.choice((0, 0.001, 0.003, 0.05, 0.5, 3))}",): 8,
        (crash, "wait 0.1", f"start on={member}"): 2,
        (f"{crash} at={random.randint(1, 9)}", "wait 2", f"start on={member}"): 3,
        (crash, "wait 3", f"start on={member}"): 1,
        (f"slow-disk {random.choice((0, 0.02, 0.3))} on={member}",): 2,
        (f"cut {member} {' '.join(map(str, others))}",): 1,
        (f"isolate {member}",): 1,
        (f"loss {random.choice((0, 0.1, 0.5))}",): 1,
        (f"repeats {random.choice((0, 0.3))}",): 1,
        (f"delay {random.choice((0.002, 0.05, 0.5))}",): 1,
        (f"stall {random.choice((0.5, 3))} on={member}",): 1,
        ("heal-network",): 2,
    }
    return list(random.choices(list(choices), list(choices.values()))[0])
