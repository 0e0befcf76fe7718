"""Generates episodes. An episode brings a member into a rare state, injects faults, and repairs the cluster."""

from __future__ import annotations

from collections.abc import Collection
from itertools import count
from random import Random
from typing import TypeVar

from tests.simulation.faults import Faults

T = TypeVar("T")
REPAIRS = ("resume-all", "start-all", "release", "heal-network", "heal-all")
"""In this order, a deposed leader runs and receives old messages before it learns of its successor."""
TRANSITIONS = {
    "wal-write": ("wal-rotation", "wal-rotation"),
    "checkpoint": ("background-job", "file-removal", "file-removal"),
    "compaction": (),
    "sliced-apply": ("draft", "draft-end", "watch-delivery", "watch-delivery"),
    "watch-catch-up": (),
    "shutdown": (),
    "lease-expiry": ("draft",),
    "snapshot-install": ("background-job", "wal-write", "wal-write-end", "snapshot-install-end"),
    "snapshot-send": (),
    "membership-change": ("membership-change-end",),
    "election": ("vote", "leadership", "lease-authority"),
}
"""The activities that an episode can start, and the transitions between the beginning and the end of each one."""
LOCAL = tuple(TRANSITIONS)[:7]
FEATURE_OF = {"shutdown": "shutdowns", "membership-change": "membership", "lease-expiry": "leases"}


class Episodes:
    """The episodes of one script. ``kinds`` lists the kinds of request that the script sends."""

    def __init__(self, random: Random, features: Collection[str], size: int, kinds: str) -> None:
        self._random = random
        self._features = features
        self._size = max(size, 1)
        self._kinds = kinds
        self._ids = count(self._size + 1)
        self._faults = Faults(random, features, kinds)

    def load(self) -> list[str]:
        """Return the steps that start the background clients."""
        steps = [f"load {self._pick(0.25, 0.5, 1)} {self._kinds}"]
        steps += [step for id in range(1, self._size + 1) for step in self._clients(id)]
        if "checkpoints" in self._features:
            steps += ["holder 3.5 ttl=7 on=any"]
        if "thousand-keys" in self._features:
            steps += ["bulk-put k on=leader"]
        return [*steps, f"send 6 {self._kinds} on=leader", "wait 0.2"]

    def next(self) -> list[str]:
        is_failover = self._size > 1 and "failovers" in self._features and self._chance(0.55)
        return [*(self._failover() if is_failover else self._overlap()), *self._repair()]

    def read_errors(self) -> list[str]:
        """Return an episode in which one member cannot read its database while it applies entries or compacts."""
        steps = ["send 1 fill on=leader", "wait 0.1", "target any", f"break-reads {self._pick(0.5, 1)} on=target"]
        requests = self._pick(*["send 2 history-txn"] * 3, "send 1 compact")
        return [*steps, f"{requests} on=leader", "wait 0.3", *self._repair()]

    def grow(self) -> list[str]:
        """Return an episode in which a busy single node switches its Raft engine, and gains one or two members."""
        steps = ["target leader", *self._begin(self._pick(*LOCAL[:5], "sliced-apply")), *self._requests()]
        steps += ["remove 1 on=target", "wait 0.1"] * self._chance(0.2)  # The last voter must remain.
        id = next(self._ids)
        addition = f"add {id}{self._pick('', ' learner')} on=target"
        transition = self._pick("engine-switch", "engine-switch-end", "membership-change", "membership-change-end")
        steps += [addition, *self._requests(), f"await {transition} 0.5", *self._requests()]
        steps += self._faults.any(is_cluster=False) if self._chance(0.3) else []
        steps += [*self._repair(), addition, "wait 0.5", f"promote {id} on=leader", *self._clients(id), "wait 0.2"]
        self._size = 2
        if self._chance(0.8):
            id, self._size = next(self._ids), 3
            steps += [f"add {id} on=leader", "wait 0.5", *self._clients(id)]
        # The founder still has the state of a single node only until it restarts or loses its leadership.
        return [*steps, *self._failover(), *self._repair()] if self._chance(0.5) else steps

    # -- overlapping activities -------------------------------------------------------------------------------------

    def _overlap(self) -> list[str]:
        """Start several activities on one member, and inject faults at a transition of one of the activities."""
        names = [*TRANSITIONS, *["snapshot-install"] * 2, "membership-change"] if self._size > 1 else LOCAL
        names = [name for name in (*names, "sliced-apply") if FEATURE_OF.get(name) in (None, *self._features)]
        chosen = list(dict.fromkeys(self._random.sample(names, self._pick(1, 2, 3, 3))))
        # A member that is cut off or stopping cannot begin the activities that need a new entry.
        chosen.sort(key=lambda name: (name in ("snapshot-install", "election")) + 2 * (name == "shutdown"))
        role = "leader" if "snapshot-send" in chosen else self._pick("any", "any", "follower")
        steps = self._faults.condition() if self._size > 1 and self._chance(0.15) else []
        steps += [f"target {role}", f"slow-worker {self._pick(0, 0.05, 0.2, 0.5, 0.8)} on=target"]
        for name in chosen:
            steps += self._begin(name)
        if "reads" in self._features and self._chance(0.4):
            steps += ["slow-loop 0.02 on=target", "send 8 long-read long-read hash watch every=0.1 on=target"]
        name = self._pick(*chosen, chosen[-1])
        for transition in self._random.choices((*TRANSITIONS[name], f"{name}-end"), k=self._pick(0, 1, 1, 2)):
            steps += [*self._requests(), f"await {transition} {1.5 if name == 'election' else 0.7} on=target"]
        steps += self._requests()
        for _ in range(self._pick(0, 1, 1, 2)):
            steps += self._faults.any(is_cluster=self._size > 1)
        return [*steps, f"wait {self._pick(0, 0.1, 0.5, 1)}"]

    def _begin(self, name: str) -> list[str]:
        """Return steps that start an activity on the target, usually make it last, and wait for its beginning."""
        pick, writes = self._pick, f"send 5 {self._kinds} on=leader"
        slow_disk = f"slow-disk {pick(0.02, 0.05, 0.2)} on=target"
        slow_apply = f"slow-apply {pick(0.02, 0.1, 0.3)} on=target"
        slow_loop = f"slow-loop {pick(0.005, 0.02)} on=target"
        seconds = 0.3
        match name:
            case "wal-write":
                steps = [slow_disk, f"send 3 put big-value on={pick('leader', 'target')}"]
            case "checkpoint":
                steps = [*pick([], [], [slow_disk]), "send 10 put on=leader"]
            case "compaction":
                steps = [
                    "send 2 fill on=leader",
                    "wait 0.05",
                    "send 3 long-read read hash on=target",
                    "send 1 compact on=leader",
                ]
            case "sliced-apply":
                steps = [pick(slow_apply, slow_apply, slow_loop), f"send 1 large on={pick('leader', 'target')}", writes]
                name, seconds = pick(name, "draft", "watch-delivery"), 1
            case "watch-catch-up":
                steps = [slow_loop, "send 1 slow-client on=target", writes, "send 2 watch watch-group on=target"]
            case "shutdown":
                steps = [f"send 3 {self._kinds} on=target", "shutdown on=target"]
            case "lease-expiry":
                return ["send 2 lease on=leader", f"await {pick(name, name, 'lease-checkpoint')} 2.6"]
            case "snapshot-install":
                steps, seconds = self._fall_behind("target"), 1.5
            case "snapshot-send":
                steps = ["target follower", *self._fall_behind("target"), "target leader"]
                seconds = 1
            case "membership-change":
                delay = pick(
                    [], [slow_disk], ["delay 0.1"], *[[slow_apply, "send 1 large on=leader", writes, "wait 0.01"]] * 2
                )
                steps = [*delay, *self._change(), *pick([], [], self._racing_change())]
            case _:
                steps = pick(["isolate leader"], ["refuse leader"], ["crash on=leader"], ["lead follower on=leader"])
                seconds = 2
        return [*steps, f"await {name} {seconds} on=target"]

    def _fall_behind(self, member: str) -> list[str]:
        """Make a member miss entries. If that member is the leader, it also has entries that will be overwritten."""
        steps = [f"isolate {member}", *self._requests(), f"depose {member}", f"send 8 {self._kinds} on=leader"]
        steps += self._change() if "membership" in self._features and self._chance(0.3) else []
        steps += ["send 6 put on=leader", "wait 0.25", *self._pick([], [], ["send 1 compact on=leader"])]
        return [*steps, "heal-network"]

    def _change(self) -> list[str]:
        on = f"on={self._pick('leader', 'leader', 'any')}"
        if self._chance(0.25):
            return [f"promote learner {on}"]
        if self._size > self._pick(2, 3, 3):
            self._size -= 1
            return [f"remove {self._pick('leader', 'follower', 'follower', 'learner')} {on}"]
        self._size += 1
        return [f"add {next(self._ids)}{self._pick('', ' learner')} {on}"]

    def _racing_change(self) -> list[str]:
        """Return a change that may be invalid by the time that it is applied."""
        change = self._pick("add 1", "add 2", "add 3 learner", "promote follower", "remove 99", "promote learner")
        return [f"wait {self._pick(0, 0.05)}", f"{change} on=any"]

    # -- failovers --------------------------------------------------------------------------------------------------

    def _failover(self) -> list[str]:
        """Degrade the cluster, and then replace its leader once or twice."""
        if self._chance(0.5):
            return self._pick(*[self._successive_failovers, self._late_messages] * 3, self._long_outage)()
        steps = [step for _ in range(self._pick(0, 1, 1, 2)) for step in self._faults.condition()]
        steps += [f"wait {self._pick(0.1, 0.5, 1)}"]
        for _ in range(self._pick(1, 1, 1, 2)):
            steps += ["target leader", *self._faults.outage(), "await-leader", "send 2 put on=leader"]
            steps += [f"wait {self._pick(0.05, 0.05, 1, 4)}", "send 2 get on=target", *self._requests()]
        return steps

    def _successive_failovers(self) -> list[str]:
        """Make a leader return with uncommitted entries just as its successor fails (figure 8 of the Raft paper)."""
        steps = ["target leader", "isolate target", f"send {self._pick(3, 15)} put on=target"]
        steps += self._pick(["await-leader", "wait 0.2"], ["isolate-next-leader", "await-leader", "wait 0.05"])
        fault = self._pick(["isolate target"], self._faults.crash())
        return [*steps, "target leader", "heal-network", *fault, "await-leader", "wait 0.2"]

    def _late_messages(self) -> list[str]:
        """Deliver old messages and their retries to a leader that can no longer reach the other members."""
        reads = ["send 1 get on=follower", "wait 0.25"]
        steps = ["target leader", f"hold {self._pick(0.3, 0.5, 0.7)} target", "repeats 0.5", *reads * self._pick(3, 8)]
        steps += ["isolate target", *self._pick([], [], ["pause on=target", "await-leader", "wait 0.1", "resume-all"])]
        return [*steps, "send 2 get on=target", "wait 0.01", "release", *["send 1 get on=target", "wait 0.05"] * 4]

    def _long_outage(self) -> list[str]:
        """Let the members elect a leader, but commit nothing for longer than the request timeout."""
        return ["lose-appends", "target leader", *self._pick(["depose target"], self._faults.outage()), "wait 9"]

    # -- parts of episodes ------------------------------------------------------------------------------------------

    def _repair(self) -> list[str]:
        steps = []
        for repair in REPAIRS if self._chance(0.6) else self._random.sample(REPAIRS, len(REPAIRS)):
            steps += [repair, *self._pick([], [], ["wait 0.03"], ["wait 0.25"])]
        if "crashes" in self._features and self._chance(0.2):
            steps += ["target earlier", *self._faults.crash()]
        return [*steps, "start-all", "await-quorum"]

    def _clients(self, id: int) -> list[str]:
        steps = [f"watch a z{self._pick('', ' prev', ' progress')} on={id}"]
        if "failovers" in self._features:
            steps += [f"reader {self._pick(0.3, 0.8)} on={id}"]
        if "leases" in self._features and id <= 3:
            holder = self._pick("0.4 renewals=100", "0.4 renewals=100", "0.8 renewals=2")
            steps += [f"holder {holder} on={id}"]
        return steps

    def _requests(self) -> list[str]:
        """Return requests that arrive at the target at this very moment, or no requests."""
        return self._pick([], [f"send 3 {self._kinds} on=target"], ["send 3 get read watch progress on=target"])

    def _pick(self, *choices: T) -> T:
        return self._random.choice(choices)

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability
