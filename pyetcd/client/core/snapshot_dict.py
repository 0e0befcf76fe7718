"""A dictionary that one writer updates in batches, while other threads read it."""

import sys
from collections.abc import Iterable
from contextlib import AbstractContextManager, nullcontext
from enum import Enum
from typing import Literal


class Marker(Enum):
    DELETED = "deleted"


type Update[V] = tuple[str, V | Literal[Marker.DELETED]]


class SnapshotDict[V]:
    """A read sees either all updates of a batch or none. Only the first batch after a snapshot copies the contents.

    ``lock`` must be reentrant, because a finalizer or a signal handler can read.
    """

    def __init__(self, lock: AbstractContextManager[object]) -> None:
        self._contents: dict[str, V] = {}
        self._is_shared = False
        self._lock = lock

    def _guard(self) -> AbstractContextManager[object]:
        return nullcontext() if sys.is_finalizing() else self._lock  # A stopped thread may hold the lock.

    def __getitem__(self, key: str) -> V:
        with self._guard():
            return self._contents[key]

    def __len__(self) -> int:
        with self._guard():
            return len(self._contents)

    def snapshot(self) -> dict[str, V]:
        """Return the current contents, which later updates do not change."""
        with self._guard():
            self._is_shared = True
            return self._contents

    def apply(self, updates: Iterable[Update[V]]) -> None:
        with self._guard():
            if self._is_shared:
                self._contents, self._is_shared = self._contents.copy(), False
            for key, value in updates:
                if value is Marker.DELETED:
                    self._contents.pop(key, None)
                else:
                    self._contents[key] = value
