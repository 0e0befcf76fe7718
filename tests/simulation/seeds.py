"""Generates random scripts for a single node, and minimizes any script that fails."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path
from random import Random

from tests.simulation.disk import close_files_in
from tests.simulation.script import run_script
from tests.simulation.world import Violation

STEPS = 60
KEYS = "abcd"


def script(seed: int) -> list[str]:
    """Return the steps of a random single-node script. The same seed always gives the same script."""
    random = Random(seed)
    steps = [f"seed {seed}"]
    while len(steps) < STEPS:
        steps += _random_steps(random, len(steps))
    return steps


def _random_steps(random: Random, number: int) -> list[str]:
    """Return a few related steps. ``number`` makes their values unique within the script."""
    kinds = [
        (_writes, 12),
        (_reads, 4),
        (_wait, 8),
        (lease_steps, 1),
        (_watch, 1),
        (_compaction, 1),
        (_fault, 2),
        (_crash_and_restart, 2),
    ]
    (kind,) = random.choices([kind for kind, _ in kinds], [weight for _, weight in kinds])
    return kind(random, number)


def request_steps(random: Random, number: int) -> list[str]:
    """Return client requests without any faults."""
    return random.choices((_writes, _reads, _watch, _compaction), (12, 6, 1, 1))[0](random, number)


def _writes(random: Random, number: int) -> list[str]:
    key, other = random.sample(KEYS, 2)
    size = random.choice(("", "", " size=700", " size=3000", " size=3000"))
    choices = [f"put {key} {number}{size}"] * 4
    choices += [f"delete {key}", f"delete a {key}", f"both {key} {other} {number}", f"swap {key} {number - 1} {number}"]
    return [random.choice(choices) + random.choice(("", " together"))]


def _reads(random: Random, number: int) -> list[str]:
    return [
        random.choice(
            (f"get {random.choice(KEYS)}", "get a z", "get a z limit=2", f"get a z revision={number // 4 + 1}")
        )
    ]


def _wait(random: Random, number: int) -> list[str]:
    return [f"wait {random.choice((0, 0.0003, 0.001, 0.002, 0.005, 0.1, 1, 8))}"]


def lease_steps(random: Random, number: int) -> list[str]:
    """Return steps that grant a lease, attach a key, and then renew the lease, revoke the lease or do nothing."""
    ttl, key = random.choice((2, 5)), random.choice(KEYS)
    later = random.choice(([f"keep {number}", "wait 1"], [f"revoke {number}"], []))
    return [f"grant {number} {ttl}", "wait 0.01", f"put {key} {number} lease={number}", "wait 1", *later]


def _watch(random: Random, number: int) -> list[str]:
    return [random.choice((f"watch {random.choice(KEYS)}", "watch a z", "watch a z from=1"))]


def _compaction(random: Random, number: int) -> list[str]:
    return [f"compact {random.randint(1, 1 + number // 2)}"]


def _fault(random: Random, number: int) -> list[str]:
    choices = (
        [f"slow-disk {random.choice((0.05, 1, 6.9))}", f"put a {number}", "wait 8", "slow-disk 0"],
        [f"break-disk {random.randint(1, 5)}"],
        ["fill-disk", f"put b {number} size=3000", f"put c {number} size=3000 together", "wait 0.1", "free-disk"],
        [f"stall {random.choice((0.3, 4, 20))}"],
    )
    return random.choice(choices)


def _crash_and_restart(random: Random, number: int) -> list[str]:
    options = f" seed={random.randint(1, 99)}" if random.random() < 0.8 else ""
    if random.random() < 0.6:
        options += f" at={random.randint(1, 12)}"
    return [random.choice(("crash", "cut-power")) + options, f"put a {number}", "wait 0.01", "start", "wait 0.1"]


def find_violation(steps: list[str]) -> Violation | None:
    """Run a script, and return its violation, or None if the script passes."""
    with tempfile.TemporaryDirectory() as directory:
        try:
            run_script("\n".join(steps), Path(directory) / "world")
        except Violation as found:
            return found
        finally:
            close_files_in(Path(directory))
    return None


def shrink(steps: list[str]) -> list[str]:
    """Remove the steps that the failure does not need. Long runs of steps are tried first, and single steps last."""
    size = len(steps) // 2
    while size:
        at = 0
        while at < len(steps):
            shorter = steps[:at] + steps[at + size :]
            if _still_fails(shorter):
                steps = shorter
            else:
                at += size
        size //= 2
    return steps


def _still_fails(steps: list[str]) -> bool:
    """Return whether the script still fails. Return False if the script is invalid without the removed steps."""
    try:
        return bool(find_violation(steps))
    except LookupError:
        return False


def format_failure(steps: list[str], found: Violation) -> str:
    """Return the violation's message and the command that reproduces the violation."""
    text = "; ".join(step.strip() for step in steps)
    return f"{found}\n\nTo reproduce the violation, run:\npython -m tests.simulation --script '{text}'"


def first_failure(generate_script: Callable[[int], list[str]], seeds: Iterable[int]) -> str:
    """Return a report with a minimized script for the first seed that fails, or "" if all seeds pass."""
    for seed in seeds:
        if found := find_violation(generate_script(seed)):
            steps = shrink(generate_script(seed))
            return f"seed {seed}: {format_failure(steps, find_violation(steps) or found)}"
    return ""
