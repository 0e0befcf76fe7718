"""Run the checks of ``pyetcd migrate plan`` when a migration starts or resumes.

The copy itself enforces two checks of the plan: one cluster, and access to a snapshot.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.recent_errors import Log

from ...preflight.context import Context
from ...preflight.facts import ClusterFacts
from ...preflight.machine_checks import compare_quota, sufficient_quota
from ...preflight.results import OK, WARNING, Finding
from ...preflight.table import enforce, run_checks
from ...preflight.tls_comparison import SIDES, compare_tls
from ...state.options import MigrationOptions
from ...state.state_file import StateFile
from ...state.states import PRIMARY_STATES


class StartupChecks:
    """Logs the problems of the source, and saves them for ``status`` together with a sufficient quota."""

    def __init__(self, source: ClusterClient, options: MigrationOptions, state_file: StateFile, log: Log) -> None:
        self._source = source
        self._options = options
        self._state_file = state_file
        self._log = log
        self._has_run = False
        self._logged: set[Finding] = set()

    def check_saved_tls(self) -> None:
        """Compare this run's TLS flags with the source's saved flags, which works while the source is down."""
        if (source_tls := self._state_file.get("source_tls")) is None:
            return
        saved, subjects = self._state_file.get("warnings", []), tuple(f"{side} TLS:" for side in SIDES)
        warnings = [each for each in saved if not each.startswith(subjects)]
        warnings += self._report(compare_tls(source_tls, self._options.tls))
        if warnings != saved:
            with suppress(OSError):  # The log has the same information.
                self._state_file.save(warnings=warnings or None)

    def enforce(self) -> None:
        """Raise MigrateError if a check forbids the first copy."""
        enforce(self._context(ClusterFacts(self._source)))

    def run_once(self) -> None:
        """Run the checks unless this process has done so. Raises grpc.RpcError or MigrateError."""
        if self._has_run:
            return
        facts = ClusterFacts(self._source, quick=True)
        size, source_tls = facts.status.dbSize, facts.tls
        if self._state_file.state in PRIMARY_STATES:
            warnings = self._report(compare_tls(source_tls, self._options.tls))
        else:
            warnings = self._report(run_checks(self._context(facts), only=WARNING))
        self._has_run = True
        fits = compare_quota(self._options.quota_bytes, size).level == OK
        quota = max(self._state_file.get("quota", 0), 0 if fits else sufficient_quota(size))
        with suppress(OSError):  # The log has the same information.
            self._state_file.save(warnings=warnings or None, quota=quota or None, source_tls=source_tls)

    def _report(self, findings: Iterable[Finding]) -> list[str]:
        """Log the problems that this process has not logged yet, and return the text of every problem."""
        problems = [each for each in findings if each.level != OK]
        for each in problems:
            if each not in self._logged:
                self._log.warn(f"mirror: {each.subject}", problem=each.text)
        self._logged.update(problems)
        return list(map(str, problems))

    def _context(self, facts: ClusterFacts) -> Context:
        options = self._options
        fence = "" if options.once else "none"  # The user chooses the fence at the cutover.
        return Context(
            step="start",
            source=facts,
            data_dir=options.data_dir,
            fence=fence,
            copy=options.copy,
            accept_v2_loss=options.accept_v2_loss,
            quota_bytes=options.quota_bytes,
            value_cache_bytes=options.value_cache_bytes,
            tls=options.tls,
            new_version=options.new_version,
        )
