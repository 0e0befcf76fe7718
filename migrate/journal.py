"""Remember how far a migration is: one JSON file, replaced whole, so that a killed process leaves no half step.

DATA_DIR/migrate/state.json     this
DATA_DIR/migrate/control        socket of the running process
DATA_DIR/migrate/base.db        the snapshot being copied
DATA_DIR/migrate/next/          the data directory being made of it
DATA_DIR/migrate/verify.json    the last comparison
DATA_DIR/migrate/replaced.jsonl keys that others wrote to the old cluster after the switch, before they were replaced
"""

from __future__ import annotations

import json
import os
from errno import ESTALE
from pathlib import Path
from threading import RLock
from typing import Any
from weakref import finalize

from pyetcd.durable_files import replace, sync_folder, write_whole
from pyetcd.errors import naming

from .errors import MigrateError
from .states import TAKES_WRITES, State, check_step

FOLDER = "migrate"
FENCED = "fenced"
VERIFIED = "verify.json"


class Journal:
    """The facts of a migration by name; every ``note`` is on disk when it returns.

    The journal never knows more than its file: a note that the disk does not take raises OSError, and then ``state``
    says what the next start would find.  Raises MigrateError for a file that does not say how far the migration is.
    """

    def __init__(self, data_dir: Path) -> None:
        self.data_dir = data_dir
        self.folder = data_dir / FOLDER
        self.path = self.folder / "state.json"
        self._own: int | None = None
        self._lock = RLock()  # of those who write; readers must not wait for a disk
        self._record = read_record(self.path) if self.path.exists() else {"state": State.PLANNED.value}

    @property
    def state(self) -> State:
        return State(self._record["state"])

    def get(self, name: str, default: Any = None) -> Any:
        return self._record.get(name, default)

    def enter(self, state: State, **facts: Any) -> None:
        """Go to another state.  Raises MigrateError when the table has no such step, OSError as ``note``."""
        with self._lock:
            check_step(self.state, state)
            self.note(state=state.value, **facts)

    def decide(self, state: State, **facts: Any) -> None:
        """Enter the state that ends a switch: the file decides, as the next start goes by it.

        Should the disk fail right behind that, the next note does the rest.
        """
        try:
            self.enter(state, **facts)
        except OSError:
            if self.state is not state:
                raise

    def note(self, **facts: Any) -> None:
        """Remember facts; None forgets one.  Raises OSError; repeated it does what was left to do."""
        with self._lock:
            self._must_be_ours()
            record = {name: fact for name, fact in {**self._record, **facts}.items() if fact is not None}
            fenced, takes_writes = self.folder / FENCED, State(record["state"]) in TAKES_WRITES
            if not takes_writes and not fenced.exists():  # there before the state that needs it, gone after it
                write_whole(fenced, "")
            with naming(self.path):
                replace(self.path, json.dumps(record, indent=1, sort_keys=True))
                self._record = record
                sync_folder(self.folder)
            if takes_writes:
                fenced.unlink(missing_ok=True)

    def _must_be_ours(self) -> None:
        """Raise OSError when another directory has the name by now.

        A fence in that one would keep its member from starting.
        """
        if self._own is None:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._own = os.open(self.folder, os.O_RDONLY)  # and open: a number that is free may be the next one's
            finalize(self, os.close, self._own)
        elif not self.folder.exists() or not os.path.samestat(self.folder.stat(), os.fstat(self._own)):
            raise OSError(ESTALE, "moved, removed or replaced while the migration ran", str(self.folder))

    def all(self) -> dict[str, Any]:
        return dict(self._record)


def read_record(path: Path) -> dict[str, Any]:
    """Return the facts in a journal's file.  Raises MigrateError when it does not say how far the migration is."""
    try:
        record: dict[str, Any] = json.loads(path.read_text())
        State(record["state"])
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise MigrateError(f"{path} does not say how far the migration is ({error!r})") from None
    return record
