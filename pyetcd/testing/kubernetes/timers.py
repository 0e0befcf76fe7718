"""Tells the writes that a controller's timer causes from those that a test causes.

A checkpoint has fixed timestamps. Once one of its objects is overdue, a controller acts on it after every reset.
Simulated nodes and the scheduler count as controllers, and a Pod fault counts as a test's action.
"""

import time
from collections.abc import Iterable

from pyetcd.state.mvcc.key_value_codec import value_of
from pyetcd.testing.kubernetes.api_client import EVENTS
from pyetcd.testing.kubernetes.checkpoint import NAMESPACES, Objects

DRAIN_SECONDS = 5.0  # after a reset, in which a controller may still act on what the test did
_JOBS, _CRON_JOBS = b"/registry/jobs/", b"/registry/cronjobs/"
_TIMER_STATUSES = (b"DeadlineExceeded", b"AbleToScale")
"""Parts of a status that report the deadline of a Deployment, Job or Pod, and the first run of an autoscaler."""


class Writers:
    """Records who has written each object since the store last matched the checkpoint. Events do not count.

    Args:
        follows_test: Whether controllers may still react to a test whose changes have just been undone.

    Attributes:
        is_disturbed: Whether a test has acted.
        delay: The number of seconds until the first write.
    """

    def __init__(self, follows_test: bool) -> None:
        self._follows_test, self._started = follows_test, time.monotonic()
        self.is_disturbed, self.delay = False, 0.0
        self._is_controller_first: dict[bytes, bool] = {}
        self._by_clients: set[bytes] = set()
        self._unprompted: set[bytes] = set()

    def record(self, key: bytes, is_controller: bool) -> None:
        """Note a write, on the server's thread."""
        if key.startswith(EVENTS):
            return
        self.delay = self.delay or time.monotonic() - self._started
        self._is_controller_first.setdefault(key, is_controller)
        if not is_controller:
            self._by_clients.add(key)
            self.disturb()
        if self.is_disturbed:
            self._unprompted.discard(key)
        else:
            self._unprompted.add(key)

    def disturb(self) -> None:
        """Note that a test has acted, so that the controllers' further writes can be reactions."""
        self.is_disturbed = True

    def unprompted(self, keys: Iterable[bytes]) -> list[bytes]:
        """Return those ``keys`` that controllers have written only before any test acted."""
        return [key for key in keys if key in self._unprompted]

    def has_only_time_passed(self, changed: list[bytes]) -> bool:
        """Return whether nothing but the clock can have caused the changes."""
        objects = without_events(changed)
        may_be_reaction = self.is_disturbed or (self._follows_test and self.delay < DRAIN_SECONDS)
        return bool(objects) and not may_be_reaction and self.unprompted(objects) == objects

    def overdue(self, changed: list[bytes], saved: Objects, current: Objects) -> list[bytes]:
        """Return the saved objects whose changes have the signs of a well-known timer, even amid a test's writes."""
        may_be_garbage = any(
            key in saved and key in self._by_clients and (key not in current or key.startswith(NAMESPACES))
            for key in changed
        )
        # A CronJob names each Job after itself and the scheduled time.
        started = {
            _CRON_JOBS + key.removeprefix(_JOBS).rpartition(b"-")[0]
            for key in changed
            if key.startswith(_JOBS) and key not in saved and self._is_controller_first.get(key)
        }

        def has_signs(key: bytes) -> bool:
            old = value_of(saved[key])
            if key not in current:  # The managed fields name the Job's settings, even in protobuf.
                return key.startswith(_JOBS) and b"ttlSecondsAfterFinished" in old and not may_be_garbage
            return key in started or any(each in value_of(current[key]) and each not in old for each in _TIMER_STATUSES)

        return [key for key in changed if key in saved and self._is_controller_first.get(key) and has_signs(key)]

    def by_controllers(self, keys: Iterable[bytes]) -> list[bytes]:
        """Return those ``keys`` that only controllers have written."""
        return [key for key in keys if key in self._is_controller_first and key not in self._by_clients]


def without_events(keys: Iterable[bytes]) -> list[bytes]:
    return [key for key in keys if not key.startswith(EVENTS)]
