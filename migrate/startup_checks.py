"""Run the checks of ``pyetcd migrate plan`` when a migration starts or resumes.

The results are warnings, because a copy or a standby is useful even if a cutover would fail. The copy itself enforces
the remaining checks of the plan: one cluster, no v2 data, and access to a snapshot.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.endpoint_selection import probe_endpoints
from pyetcd.remote_cluster.recent_errors import Log

from .disk_and_port_checks import check_quota, sufficient_quota
from .options import MigrationOptions
from .plan import check_source
from .preflight_results import OK, Finding
from .source_checks import check_members, read_source_tls
from .state_file import StateFile
from .states import PRIMARY_STATES
from .tls_comparison import SIDES, compare_tls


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

    def run_once(self) -> None:
        """Run the checks unless this process has done so. Raises grpc.RpcError or MigrateError."""
        if self._has_run:
            return
        source = self._source.for_endpoint(self._source.endpoint)
        size = source.status().dbSize
        source_tls = read_source_tls(source)
        warnings = self._report([*self._findings(source), *compare_tls(source_tls, self._options.tls)])
        self._has_run = True
        fits = check_quota(self._options.quota_bytes, size).level == OK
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

    def _findings(self, source: ClusterClient) -> list[Finding]:
        options = self._options
        if self._state_file.state in PRIMARY_STATES:
            return []
        fence = "" if options.once else "none"  # The user chooses the fence at the cutover.
        return [
            *check_members(self._source, probe_endpoints(self._source)),
            *check_source(source, options.data_dir, options.quota_bytes, fence, options.copy, tls=None),
        ]
