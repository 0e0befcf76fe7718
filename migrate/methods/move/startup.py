"""Check both clusters of a move, and start or resume the replication between them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS

from ...background_task_names import UNFENCE
from ...engine.cluster_relation import ECHO_SECONDS, require_distinct
from ...engine.new_target import check_same_prefix, examine_target
from ...errors import MigrateError
from ...preflight.context import Step
from ...preflight.facts import ClusterFacts
from ...preflight.results import BLOCKER, WARNING
from ...preflight.table import run_checks
from ...preflight.target_settings import JWT_FLAG, JWT_KEY, needed_flags
from ...state.states import State
from .link import Link
from .options import SnapshotReader
from .plan import connected_facts, move_context, not_kept
from .security import SecurityComparison
from .seed import RestoredTarget, restore_commands, save_seed, start_commands

Announce = Callable[[str, list[str]], object]
"""Shows the operator a sentence, followed by a list of commands or items."""


class Startup:
    """The first steps of a move's process. Nothing is written to a cluster before the checks have passed."""

    def __init__(self, link: Link, reader: SnapshotReader, security: SecurityComparison, announce: Announce) -> None:
        self._link = link
        self._state_file = link.state_file
        self._reader = reader
        self._security = security
        self._announce = announce
        self._logged: set[str] = set()

    def run(self) -> None:
        """Return when the engine runs. Raises MigrateError, grpc.RpcError or OSError."""
        link, state_file = self._link, self._state_file
        if state_file.state is State.DONE:
            raise MigrateError(
                f"the move in {state_file.data_dir} is complete; for a new move, pass another --data-dir"
            )
        if link.options.once and state_file.get("cutover"):
            raise MigrateError(f"cannot use --once, because the move in {state_file.data_dir} has had a cutover")
        check_same_prefix(state_file, link.options.prefix, "move")
        if state_file.get("target"):
            self._resume()
        elif link.options.seed:
            self._begin_with_seed(link.options.seed)
        else:
            self._begin_with_running_target()

    def _resume(self) -> None:
        link = self._link
        link.open_origin()
        for side in (link.primary, link.standby):
            link.identify(side).check_endpoints()
            link.errors.attempt(UNFENCE, side.fence.remove_unless_needed)
        self._state_file.save(source=list(link.options.endpoints), move_to=list(link.options.client_urls))
        if self._state_file.state is State.CUTTING_OVER:
            self._state_file.enter_state(State.FOLLOWING)
        link.replicate(is_resumed=True)
        with suppress(*EXPECTED_ERRORS):
            self._check("resume", *(ClusterFacts(side.client, quick=True) for side in (link.source, link.target)))

    def _begin_with_running_target(self) -> None:
        link, source, target = self._link, self._link.source.client, self._link.target.client
        self._check("start", connected_facts(source, "--from"), connected_facts(target, "--to"))
        require_distinct(
            source, target, ECHO_SECONDS * (target.revision() > 1 or source.revision() == 1), link.options.prefix
        )
        self._adopt_source()
        self._security.compare()  # Later comparisons look for changes of these passwords.
        record = examine_target(link.open_origin(), target, overwrite=link.options.overwrite, replays=False)
        record["seed"] = None
        self._state_file.save(**record)
        link.identify(link.target).adopt_or_verify()
        self._announce("This move does not keep:", not_kept(is_exact=bool(record["lockstep"])))
        link.replicate()

    def _begin_with_seed(self, seed: Path) -> None:
        link, state_file = self._link, self._state_file
        source = connected_facts(link.source.client, "--from")
        if state_file.get("seed") is None:
            self._check("start", source, None)
        self._adopt_source()
        save_seed(link, seed, self._reader)
        if state_file.get("passwords") is None:
            self._security.record_seed(seed)
        flags = needed_flags(source)
        self._announce(
            f"The seed is in {seed}. Leave this command running. Copy the seed to each member of the target, restore "
            "it there, and start etcd on the restored directory. Do not add --bump-revision, which changes the "
            "revision numbers. Adapt the names and peer URLs in these commands:",
            restore_commands(seed, link.options.client_urls, state_file.get("seed")["token"]),
        )
        advice = f" The JWT key makes the target reject old auth tokens. {JWT_KEY}." if JWT_FLAG in flags else ""
        self._announce(
            f"Then start the members.{advice} Add the source's TLS flags:",
            start_commands(link.options.client_urls, flags),
        )
        link.progress.begin_phase("waiting for the target")
        with closing(RestoredTarget(link)) as restored:
            restored.wait()
            self._check("start", source, ClusterFacts(link.target.client))
            link.identify(link.target).refresh()  # Each endpoint is verified when it is first used.
            state_file.save(seed=None)
            link.replicate()

    def _adopt_source(self) -> None:
        link, options = self._link, self._link.options
        self._state_file.enter_state(
            State.COPYING,
            source=list(options.endpoints),
            move_to=list(options.client_urls),
            prefix_hex=options.prefix.hex() or None,
            is_kine=link.source.client.is_kine or None,
        )
        link.target.fence.state_file.state_dir.mkdir(mode=0o700, exist_ok=True)
        link.identify(link.source).adopt_or_verify()

    def _check(self, step: Step, source: ClusterFacts, target: ClusterFacts | None) -> None:
        findings = run_checks(move_context(step, self._link.options, source, target))
        warnings = [each for each in findings if each.level == WARNING]
        for each in warnings:
            if each.text not in self._logged:
                self._link.errors.warn(each.subject, each.text)
                self._logged.add(each.text)
        if blockers := [each.text for each in findings if each.level == BLOCKER]:
            raise MigrateError("; ".join(dict.fromkeys(blockers)))
        self._state_file.save(warnings=list(map(str, warnings)) or None)
