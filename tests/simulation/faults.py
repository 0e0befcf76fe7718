"""Generates the steps of random faults. Most faults hit the member that the script has chosen as its target."""

from __future__ import annotations

from collections.abc import Collection
from random import Random


class Faults:
    """The faults that the features of one script allow. ``kinds`` lists the kinds of request that the script sends."""

    def __init__(self, random: Random, features: Collection[str], kinds: str) -> None:
        self._random = random
        self._features = features
        self._kinds = kinds

    def any(self, *, is_cluster: bool) -> list[str]:
        by_feature = {
            "crashes": [self.crash, self.crash, self._restart, self._restart, self._blackout],
            "partitions": [self._partition, self._refused_connections, self._transfer] * is_cluster,
            "pauses": [self._pause, self._stall],
            "disk-errors": [self._disk_error] * 2,
            "read-errors": [self._read_error] * 2,
            "shutdowns": [self._shutdown],
        }
        faults = [fault for name, faults in by_feature.items() if name in self._features for fault in faults]
        return self._random.choice(faults or [self.crash])()

    def outage(self) -> list[str]:
        """Return a fault that usually costs a leader its leadership."""
        faults = (*[self._partition, self._pause, self._disk_stall] * 2, self._refused_connections, self.crash)
        return self._random.choice((*faults, self._transfer, self._shutdown))()

    def condition(self) -> list[str]:
        """Return steps that degrade a cluster without stopping it."""
        choice = self._random.choice
        on = f"on={choice(('leader', 'follower'))}"
        held_messages = [f"hold {choice((0.3, 0.5))} leader", "repeats 0.5"]
        bad_network = [f"loss {choice((0, 0.2))}", f"delay {choice((0.05, 0.5))}", "repeats 0.2"]
        lost_appends = ["lose-appends"]
        slow_applies = [f"slow-apply {choice((0.1, 0.5))} {on}", f"send 12 put {self._kinds} on=leader"]
        slow_disk = [f"slow-disk {choice((0.05, 0.2))} {on}"]
        return choice((held_messages, bad_network, lost_appends, slow_applies, slow_disk))

    def crash(self) -> list[str]:
        """Kill the target now, or during one of its next disk operations."""
        random = self._random
        crash = f"{random.choice(('crash', 'cut-power', 'cut-power'))} on=target {self._survivors()}"
        if random.random() < 0.6:
            return [crash]
        return [f"{crash} at={random.choice((1, 1, 2, 3, 4, 6))}", "send 2 put big-value on=leader", "wait 0.2"]

    def _survivors(self) -> str:
        return f"seed={self._random.choice((0, self._random.randint(1, 99), self._random.randint(1, 99)))}"

    def _restart(self) -> list[str]:
        """Restart the target at once. It may lose power again during or just after its recovery."""
        during = [f"start on=target at={self._random.randint(1, 5)} {self._survivors()}", "wait 0.05"]
        after = ["start on=target", f"wait {self._random.choice((0.01, 0.3))}", "cut-power on=target"]
        return [*self.crash(), *self._random.choice(([], during, after)), "start on=target"]

    def _blackout(self) -> list[str]:
        return [f"cut-power on={member} {self._survivors()}" for member in ("target", "leader", 1, 2, 3)]

    def _shutdown(self) -> list[str]:
        return [f"send 3 {self._kinds} on=target", "shutdown on=target", "wait 0.1"]

    def _partition(self) -> list[str]:
        choice = self._random.choice
        cut = choice((*["isolate target"] * 4, "isolate target learner", "cut target 1 2 3", "cut follower target"))
        return [cut, *choice(([], [], ["isolate-next-leader"])), *choice(([], ["send 5 put on=target"]))]

    def _refused_connections(self) -> list[str]:
        return ["refuse target", *self._usually("isolate target")]

    def _transfer(self) -> list[str]:
        return ["lead follower on=leader", f"send 3 {self._kinds} on=any"]

    def _pause(self) -> list[str]:
        return ["pause on=target", *self._usually("isolate target")]

    def _stall(self) -> list[str]:
        stall = self._random.choice(("stall 0.3", "stall 4", "stall-database", "stall-disk 1", "stall-disk 8"))
        return [f"{stall} on=target", f"send 4 {self._kinds} on=target"]

    def _disk_stall(self) -> list[str]:
        # A slow disk moves WAL writes from the event loop to the worker thread.
        slow_already = self._usually("slow-disk 0.05 on=target", "send 1 put on=target", "wait 0.2")
        return [*slow_already, f"stall-disk {self._random.choice((2, 6, 9))} on=target", "send 1 put on=target"]

    def _disk_error(self) -> list[str]:
        error = self._random.choice((*[f"break-disk {self._random.randint(1, 5)}"] * 2, "fill-disk", "break-flush"))
        writes = [f"send {12 if error == 'break-flush' else 4} put big-value on=target", "wait 0.1"]
        return [f"{error} on=target", *writes, *writes, *self._random.choice(([], self.crash()))]

    def _read_error(self) -> list[str]:
        choice = self._random.choice
        # Of all log entries, only a transaction that reads an old revision needs the database.
        reads = choice(("send 6 txn large read compact watch-group on=target", "send 3 history-txn on=leader"))
        return [f"break-reads {choice((0.1, 0.5, 1))} on=target", reads, "wait 0.1"]

    def _usually(self, *steps: str) -> list[str]:
        return list(steps) if self._random.random() < 0.75 else []
