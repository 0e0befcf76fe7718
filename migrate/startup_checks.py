"""Run the checks of ``pyetcd migrate plan`` when a migration starts or resumes.

The results are warnings, because a copy or a standby is useful even if a cutover would fail. The copy itself enforces
the remaining checks of the plan: one cluster, no v2 data, and access to a snapshot.
"""

from __future__ import annotations

from contextlib import suppress

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.endpoint_selection import probe_endpoints
from pyetcd.remote_cluster.recent_errors import Log

from .disk_and_port_checks import check_quota, sufficient_quota
from .options import MigrationOptions
from .plan import check_source
from .preflight_results import OK, Finding
from .source_checks import check_members, check_tls
from .state_file import StateFile
from .states import PRIMARY_STATES


class StartupChecks:
    """Logs the problems of the source, and saves them for ``status`` together with a sufficient quota."""

    def __init__(self, source: ClusterClient, options: MigrationOptions, state_file: StateFile, log: Log) -> None:
        self._source = source
        self._options = options
        self._state_file = state_file
        self._log = log
        self._has_run = False

    def run_once(self) -> None:
        """Run the checks unless this process has done so. Raises grpc.RpcError or MigrateError."""
        if self._has_run:
            return
        source = self._source.for_endpoint(self._source.endpoint)
        size = source.status().dbSize
        problems = [each for each in self._findings(source) if each.level != OK]
        for each in problems:
            self._log.warn(f"mirror: {each.subject}", problem=each.text)
        self._has_run = True
        fits = check_quota(self._options.quota_bytes, size).level == OK
        quota = max(self._state_file.get("quota", 0), 0 if fits else sufficient_quota(size))
        with suppress(OSError):  # The log has the same information.
            self._state_file.save(warnings=list(map(str, problems)) or None, quota=quota or None)

    def _findings(self, source: ClusterClient) -> list[Finding]:
        options = self._options
        if self._state_file.state in PRIMARY_STATES:
            return list(check_tls(source, options.tls))
        fence = "" if options.once else "none"  # The user chooses the fence at the cutover.
        return [
            *check_members(self._source, probe_endpoints(self._source)),
            *check_source(source, options.data_dir, options.quota_bytes, fence, options.copy, options.tls),
        ]
