"""The interface through which the HTTP endpoints read the member's status, and the counters for the health checks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Protocol


class StatusSource(Protocol):
    """The interface through which the HTTP health checks read the status of the member."""

    @property
    def has_leader(self) -> bool: ...

    @property
    def is_learner(self) -> bool: ...

    @property
    def cluster_version(self) -> str | None:
        """The cluster version, such as ``"3.7.0"``, or None if it has not been decided yet."""

    @property
    def storage_version(self) -> str | None:
        """The storage version, such as ``"3.7.0"``.

        The value is None if the version is unknown. It is an empty string if the emulated etcd release has no storage
        version.
        """

    def alarms(self) -> Iterable[str]:
        """Return the names of the active alarms, ``NOSPACE`` or ``CORRUPT``. A name can appear more than once."""

    def raft_status(self) -> Mapping[str, Any]:
        """Return the member's Raft status, which the ``/debug/vars`` endpoint reports."""

    def check_read(self, linearizable: bool, done: Callable[[str | None], object]) -> None:
        """Read one key, and call ``done`` with None or with the error message that a client would see.

        ``done`` is called exactly once, either immediately or later. The implementation enforces etcd's timeout
        (Config.request_timeout).
        """


class HealthCounters:
    """The results of the health checks, counted for the metrics."""

    __slots__ = ("checks", "failures", "last", "successes")

    def __init__(self) -> None:
        self.successes = 0
        self.failures = 0
        self.last: dict[tuple[str, str], bool] = {}
        """Whether each check last passed, by endpoint (``livez`` or ``readyz``) and check name."""
        self.checks: dict[tuple[str, str, str], int] = {}
        """The number of results, by endpoint, check name and outcome (``success`` or ``error``)."""

    def record(self, kind: str, name: str, passed: bool) -> None:
        self.last[kind, name] = passed
        key = kind, name, "success" if passed else "error"
        self.checks[key] = self.checks.get(key, 0) + 1
