"""The script language of the simulation.  Steps are separated by newlines or semicolons.

A script begins with these optional steps.  Without them, the world has a single node named ``m``.

    seed 7                      Seed all random delays.
    tune kept_entries=3         Change fields of thresholds.Tuning.
    shrink state.mvcc.range SLICE=2           Replace constants of one of the server's modules.
    member m                    Add a single node.
    members 3 [OPTION...]       Create a cluster of members 1, 2 and 3.  ``checkpoints`` enables lease checkpoints,
                                ``no-pre-vote`` disables pre-vote, and with ``old-reads`` leaders treat read contexts
                                as etcd 3.6 does.  With ``long-log``, members catch up without snapshots.
    voters 3                    Create a cluster of bare Raft cores.

Requests:

    put a 1 [size=3000] [lease=5] [prev]      get a [z] [revision=3] [limit=2]      delete a [z]      compact 3
    swap a 1 2                  Run a transaction that puts a=2 if a is 1, and otherwise gets a.
    both a b 1                  Run a transaction that puts both keys.
    bulk-put k                  Put more than 1000 keys with this prefix.
    grant 5 10, keep 5, revoke 5              Grant lease 5 with a TTL of 10 seconds, renew it, or revoke it.
    alarm NOSPACE, disarm NOSPACE             The other alarm is CORRUPT.
    user u, allow u a c, forbid u a c, auth-on, auth-off        Requests run as root unless they have as=u.
    watch a [z] [from=2]        Start a watcher that reconnects after crashes.
                                Its options are prev, progress, fragment, no-put and no-delete.
    send 5 put txn              Send 5 random requests.  Each kind names a method of workload.Workload.
                                With every=0.1, the requests are that many seconds apart.
    load 0.2 put txn            Send such requests to random members at this interval until the end of the script.
    writer 0.3, reader 0.1      Put or get a key at this interval until the end of the script.
    holder 0.4 [ttl=2] [renewals=20]          Grant leases, and renew each up to that many times at this interval.
    add 4 [learner], promote 4, remove 2      Change the membership.  Member 4 starts once it has been added.
    lead 3                      Transfer leadership.  This has an effect only on the leader.
    propose [count=5] [size=700]              Propose entries to one of the ``voters``.

Faults of a node:

    stall 20                    Block the event loop for 20 seconds.
    pause                       Pause the process until ``resume-all``.
    slow-disk 6.9               Make each synced write take that long.  0 restores the usual latency.
    stall-disk 5                Complete no synced write for 5 seconds.
    slow-apply 0.5              Wait that long between two entries of a batch, or two slices of a large entry.
    slow-loop 0.02              Wait that long between event loop iterations.
    slow-worker 0.2             Delay each job of the background thread, which writes checkpoints and loads snapshots.
    stall-database              Make the database report a write stall.
    break-reads 0.3             Fail that fraction of the database's reads of revisions.
    break-flush                 Fail every flush of the database.
    break-disk 2                Fail the second disk operation from now.
    fill-disk, free-disk        Reject or allow new WAL segments.
    crash [at=3] [seed=4]       Kill the process, now or during its third disk operation from now.
    cut-power [at=3] [seed=4]   Also lose everything that is not synced, or with a seed a random part of it.
    damage-log [seed=4]         Cut the power, flip a bit in the WAL, and restart.
    stop, start                 Flush the state and exit, or start the process.
    start at=3 [seed=4]         Start the process, and cut the power during its third disk operation.
    shutdown                    Begin a graceful shutdown.
    start-all, heal-all         Start all stopped members, or end all faults of disks, databases and threads.

Faults of the network:

    cut 1 2 3                   Drop all messages from 1 to 2 and 3.
    isolate 1 2                 Drop all messages between these members and the other members.
    refuse 1                    Refuse connections to member 1 while its process keeps running.
    depose 1                    If member 1 is the leader, refuse connections to it and wait for the next leader.
    loss 0.2, repeats 0.1       Lose or duplicate that fraction of the messages.
    hold 0.3 1, release         Hold back that fraction of the messages to and from 1, or deliver the held messages.
    isolate-next-leader         Isolate the winner of the next election before its first entry leaves.
    lose-appends                Drop messages with entries, but no heartbeats or votes.
    delay 0.3                   Delay each message by up to that many seconds.
    heal-network                End all faults of the network.

Control:

    wait 6.8                    Advance the clock.  With 0, run everything that is due now.
    await-leader                Advance the clock until the leader changes, for at most 4 seconds.
    await-quorum                Advance the clock until a quorum serves clients, for at most 4 seconds.
    await checkpoint-end 2      Advance the clock until a member makes a transition (see activities.py), for at most
                                2 seconds.  That member becomes the target.  With ``on=``, only one member counts.
    target leader               Choose the member that ``target`` names: ``leader``, ``follower``, ``learner``,
                                ``any`` or an ``earlier`` one.
    slow-round-trips 12 disk    End all faults, and slow down every ``disk`` or the ``network``.  Check that 12 leases
                                survive that are renewed in time on one stream.
    settle                      End all faults, and check that writes succeed and leases expire.

A step applies to the first node unless it has ``on=NAME``.  ``target`` or a role can stand in for a member's name.
A step for a node that does not exist is ignored.  Each request arrives in its own event loop iteration.  With the word
``together``, or after ``await``, it arrives in the same iteration as the previous request.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from random import Random

from tests.datadriven import Command, parse
from tests.simulation.members import Members
from tests.simulation.node import Node
from tests.simulation.process import Process
from tests.simulation.shutdown import shut_down
from tests.simulation.thresholds import Tuning, shrunk
from tests.simulation.world import World


def run_script(script: str, directory: Path) -> World:
    """Run a script to its end.  Raises Violation."""
    steps = [parse(line, at) for at, line in enumerate(script.replace(";", "\n").splitlines(), 1) if line.strip()]
    seed = int(steps.pop(0).words[0]) if steps and steps[0].name == "seed" else 0
    tuning = Tuning(**(_numbers(steps.pop(0)) if steps and steps[0].name == "tune" else {}))
    with ExitStack() as constants:
        while steps and steps[0].name == "shrink":
            step = steps.pop(0)
            constants.enter_context(shrunk(step.words[0], _numbers(step)))
        world = _world(steps, directory, seed, tuning)
        constants.callback(lambda: [node.close() for node in world.nodes.values()])
        for step in steps:
            run_step(world, step)
        world.finish()
    return world


def _numbers(step: Command) -> dict[str, int]:
    return {name: int(value) for name, value in step.options.items()}


def _world(steps: list[Command], directory: Path, seed: int, tuning: Tuning) -> World:
    if steps and steps[0].name == "voters":
        from tests.simulation.voters import Voters  # This import needs the Raft extension.

        return Voters(directory, int(steps.pop(0).words[0]), seed)
    if steps and steps[0].name == "members":
        size, *options = steps.pop(0).words
        return Members(directory, seed, int(size), options, tuning)
    world = Members(directory, seed, tuning=tuning)
    if not any(step.name == "member" for step in steps):
        world.add("m")
    return world


def run_step(world: World, step: Command) -> None:
    """Run the actions that are due, and then run one step."""
    if "together" not in step.words and step.name != "await" and not world.is_at_transition:
        world.run()
    step = world.resolve(step)
    if step.name == "wait":
        world.run(float(step.words[0]))
    elif step.name in FAULTS:
        if node := world.nodes.get(step.options.get("on", next(iter(world.nodes)))):
            FAULTS[step.name](world, node, step)
    elif step.name in MEMBER_FAULTS:
        node = world.nodes.get(step.options.get("on", next(iter(world.nodes))))
        if node is not None and node.is_up:
            MEMBER_FAULTS[step.name](world, node, step)
    else:
        world.take(step)
    world.check()


# -- faults of a node ---------------------------------------------------------------------------------------------


def _crash(world: World, node: Process, step: Command) -> None:
    if node.is_up:
        node.crash(
            power_cut=step.name == "cut-power",
            operation=int(step.options.get("at", 0)),
            seed=int(step.options.get("seed", 0)),
        )


def _damage_log(world: World, node: Process, step: Command) -> None:
    if node.is_up:
        node.crash(power_cut=True)
        node.disk.corrupt("*.wal", Random(int(step.options.get("seed", 0))))
        node.has_corrupt_wal = True
        world.start(node)


def _start(world: World, node: Process, step: Command) -> None:
    if not node.is_up:
        if "at" in step.options:
            node.crash(power_cut=True, operation=int(step.options["at"]), seed=int(step.options.get("seed", 0)))
        world.start(node)


def _stop(world: World, node: Node, step: Command) -> None:
    if node.is_up:
        node.stop()


def _stall_disk(world: World, node: Process, step: Command) -> None:
    node.disk.stalled_until = world.clock.time + float(step.words[0])


def _fill_disk(world: World, node: Process, step: Command) -> None:
    node.disk.is_full = step.name == "fill-disk"


FAULTS = {
    "stall": lambda world, node, step: node.loop.spend(float(step.words[0])),
    "pause": lambda world, node, step: node.loop.pause(),
    "stall-disk": _stall_disk,
    "stop": _stop,
    "slow-disk": lambda world, node, step: world.set_latency(node, float(step.words[0])),
    "break-disk": lambda world, node, step: node.disk.fail(int(step.words[0])),
    "fill-disk": _fill_disk,
    "free-disk": _fill_disk,
    "crash": _crash,
    "cut-power": _crash,
    "damage-log": _damage_log,
    "start": _start,
}


def _break_reads(world: World, node: Node, step: Command) -> None:
    node.backend.read_fails = lambda: world.random.random() < float(step.words[0])


def _stall_database(world: Members, node: Node, step: Command) -> None:
    node.backend.stalls = world.history.leases.leader_may_lag = True


def _slow_loop(world: Members, node: Node, step: Command) -> None:
    node.loop.lag = float(step.words[0])
    world.history.leases.leader_may_lag = True


MEMBER_FAULTS = {
    "shutdown": lambda world, node, step: node.loop.soon(shut_down, node),
    "break-reads": _break_reads,
    "break-flush": lambda world, node, step: setattr(node.backend, "flush_fails", True),
    "stall-database": _stall_database,
    "slow-loop": _slow_loop,
    "slow-worker": lambda world, node, step: setattr(node.background, "lag", float(step.words[0])),
}
"""The faults that need a running member."""
