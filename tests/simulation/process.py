"""A simulated process with its own disk. The process can crash at any time."""

from __future__ import annotations

from collections.abc import Callable
from errno import EIO, ENOSPC
from pathlib import Path
from random import Random

from pyetcd.storage.wal_reader import CorruptWal
from tests.simulation.clock import Clock, Killed, Loop
from tests.simulation.disk import Disk


class Process:
    """The base class of all nodes. Subclasses define how a node starts and which state survives a crash."""

    def __init__(self, name: str, clock: Clock, directory: Path) -> None:
        self.name = name
        self.clock = clock
        self.disk = Disk(directory)
        self.loop = Loop(clock, self._on_exit)
        self.loop.alive = False
        self.exit_callbacks: list[Callable[[], object]] = []  # callbacks that close connections when the process exits
        self.close: Callable[[], object] = bool  # ends the coroutines of the process
        self._crash_options = (False, 0)
        self.opened_at = 0.0
        self.has_corrupt_wal = False  # The WAL was corrupted, and the node must detect that at startup.
        self.is_lost = False  # The node detected the corruption and stays down.

    @property
    def is_up(self) -> bool:
        return self.loop.alive

    def start(self) -> None:
        """Start a new process with the files that are on the disk."""
        errors, self.loop = self.loop.errors, Loop(self.clock, self._on_exit)
        self.loop.errors = errors
        self.disk.mount(self.loop)
        self.loop.run_on(self.loop, self._open_or_exit)
        self.opened_at = self.loop.now()

    def crash(self, *, power_cut: bool = False, seed: int = 0, operation: int = 0) -> None:
        """Kill the process now, or during the future disk operation with the number ``operation``.

        ``seed`` determines which unsynced writes survive. With 0, none survive.
        """
        self._crash_options = (power_cut, seed)
        if operation:
            self.disk.fail(operation, Killed())
        else:
            self.loop.alive = False
            self._on_exit(self.clock.time)

    def open(self) -> None:
        """Load the files and start working."""
        raise NotImplementedError

    def lose_unsynced(self, random: Random | None) -> None:
        """Roll the state back to its last flush. With ``random``, roll back to a random commit since that flush."""
        raise NotImplementedError

    def _open_or_exit(self) -> None:
        """Open the node. The process exits if the disk fails or is full, or if the script has corrupted the WAL."""
        try:
            self.open()
        except OSError as error:
            if error.errno in (EIO, ENOSPC):
                raise Killed from error
            raise
        except CorruptWal as error:
            self.is_lost = self.has_corrupt_wal
            if self.is_lost:
                raise Killed from error
            raise

    def _on_exit(self, when: float) -> None:
        power_cut, seed = self._crash_options
        random = Random(seed) if seed else None
        self.disk.close_all()
        if power_cut:
            # The checks have seen the whole recovery, although its syncs end later on the shared clock.
            self.disk.cut_power(max(when, self.opened_at), random)
        self.lose_unsynced(random)
        when_gone, self.exit_callbacks = self.exit_callbacks, []
        for action in when_gone:
            action()
