"""Corruption checks, which compare the hashes of the members (docs/protocol/maintenance.md#corruption-checks).

- ``--feature-gates=InitialCorruptCheck=true`` hashes the entire store before the member serves requests.
- ``--corrupt-check-time`` periodically compares the leader's hash with the hash of each other member. The leader hashes
  its store both before and after it queries the other members.
- ``--feature-gates=CompactHashCheck=true`` compares the hashes that compactions compute.

Hashing reads every block of the database, so it also finds unreadable blocks.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyetcd.base.event_loop_interface import run_in_slices
from pyetcd.errors import DiskFailure, EtcdError
from pyetcd.member.member import Member
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import format_id
from pyetcd.operations.logs import messages
from pyetcd.operations.logs.logger import Fields, Logger, Seconds
from pyetcd.server.bootstrap import StartError
from pyetcd.server.corruption.peer_hashes import (
    NOT_COMPARED,
    PeerHashes,
    RequestHashes,
    compare_compaction_hashes,
    inconsistent_members,
    no_peers,
)
from pyetcd.state.cluster.alarms import CORRUPT, activation_request
from pyetcd.state.mvcc.hashes import HashResult


class CorruptionChecks:
    """Runs the corruption checks of a member.

    Call ``run_initial_check()`` before the member serves clients. Call ``start()`` when the member begins to serve.

    ``request_hashes`` is a function that fetches the peers' hashes for comparison. Omit it for a single-node cluster.
    """

    def __init__(self, member: Member, config: Config, log: Logger, request_hashes: RequestHashes = no_peers) -> None:
        self._request_hashes = request_hashes
        self._checked = 0  # revision of the last compaction that all members agree on
        self._member = member
        self._config = config
        self._log = log
        self._cancels: dict[str, Callable[[], None]] = {}
        self._me = {"local-member-id": format_id(member.id)}

    def run_initial_check(self) -> None:
        """Read and hash the entire store. This blocks, and raises DiskFailure if the store cannot be read."""
        from pyetcd.server.corruption.startup_check import count_mismatches

        self._log.info("starting initial corruption check", self._with_timeout())
        try:
            own = [result for result in self._member.store.hash_kv_steps(0, cached=False) if result is not None][-1]
            if count_mismatches(self._member, self._config, own, self._log):
                raise StartError(f"{format_id(self._member.id)} found data inconsistency with peers")
        except (DiskFailure, StartError) as error:
            self._log.error("checkInitialHashKV failed", error=error)
            raise
        self._log.info(messages.NO_CORRUPTION, self._me)

    def start(self) -> None:
        """Start the periodic checks that the configuration enables."""
        interval = self._config.corrupt_check_time
        if interval > 0:
            self._log.info("enabled corruption checking", {**self._me, "interval": Seconds(interval)})
            self._every(interval, "kv hash", self._check_hash)
        if self._config.gate("CompactHashCheck"):
            self._every(self._config.compact_hash_check_time, "compact hash", self._check_compact_hashes)

    def stop(self) -> None:
        for what, cancel in self._cancels.items():
            cancel()
            self._log.info(f"server has stopped; stopping {what}'s monitor")
        self._cancels.clear()

    def _every(self, interval: float, what: str, check: Callable[[Callable[[], None]], None]) -> None:
        """Run ``check`` after ``interval`` seconds, and again ``interval`` seconds after each run finishes."""

        def again() -> None:
            if what in self._cancels:
                self._every(interval, what, check)

        self._cancels[what] = self._member.later(interval, lambda: check(again))

    # -- periodic hash check --------------------------------------------------------------------------------------

    def _check_hash(self, done: Callable[[], None]) -> None:
        if not self._member.is_leader:
            done()
            return
        self._hash(
            lambda first: self._request_hashes(first.hash_revision, partial(self._hash_again, first, done)), done
        )

    def _hash_again(self, first: HashResult, done: Callable[[], None], peers: PeerHashes) -> None:
        """Finish the periodic corruption check by hashing the store again and comparing the members' hashes.

        Args:
            first: The hash that this member computed before it queried its peers.
            done: A callback that runs when the check has ended.
            peers: The hashes that the other members reported.
        """

        def confirmed(error: EtcdError | None) -> None:
            if error is not None:
                self._log.warn("failed to check hash KV", error=error)
                done()
            else:
                self._hash(lambda second: self._compare(first, second, peers, done), done)

        # The linearizable read brings this member up to date first. After the read, no healthy peer can have reported a
        # higher revision or compact revision than this member has.
        self._member.linearizable(confirmed)

    def _hash(self, on_hash: Callable[[HashResult], object], done: Callable[[], None]) -> None:
        """Hash the store without blocking the event loop, and call ``on_hash(result)``.

        If the store cannot be read, log a warning and call ``done()`` instead.
        """

        def hashed(result: HashResult | EtcdError) -> None:
            if isinstance(result, EtcdError):
                self._log.warn("failed to check hash KV", error=result)
                done()
            else:
                on_hash(result)

        run_in_slices(self._member.store.hash_kv_steps(0, cached=False), self._member.soon, hashed)

    def _compare(self, first: HashResult, second: HashResult, peers: PeerHashes, done: Callable[[], None]) -> None:
        corrupt = []
        if first[1:] == second[1:] and first.hash != second.hash:
            self._log.warn("found hash mismatch", _pair(first, second))
            corrupt.append(self._member.id)
        corrupt += inconsistent_members(first, second, self._member.store.revision, peers, self._log)
        for member in corrupt[:1]:
            self._raise_alarm(member)
        response_count = sum(peer is not None for peer in peers.values())
        self._log.info("finished peer corruption check", {"number-of-peers-checked": response_count})
        done()

    def _raise_alarm(self, member: int) -> None:
        request = activation_request(member, CORRUPT)
        self._member.propose("alarm", request.SerializeToString(), request, lambda result: None)

    # -- compactions ----------------------------------------------------------------------------------------------

    def _check_compact_hashes(self, done: Callable[[], None]) -> None:
        """Compare the hashes that this member computed during compactions with the corresponding hashes of its peers.

        The newest compaction is compared first. The check stops as soon as a hash differs between members, or as soon
        as all members report the same hash. If some peer has no comparable hash, the check continues with the next
        older compaction.
        """
        if not self._member.is_leader:
            done()
            return
        self._log.info("starting compact hash check", self._with_timeout())
        unchecked = [each for each in self._member.store.hashes.results if each.hash_revision > self._checked]
        self._check_compaction(unchecked, len(unchecked), done)

    def _check_compaction(self, unchecked: list[HashResult], count: int, done: Callable[[], None]) -> None:
        """Compare this member's compaction hashes with the peers' hashes, newest compaction first.

        Stop at the first compaction for which a hash differs or all members report the same hash.

        Args:
            unchecked: The hashes that remain to be compared, oldest first. This method removes them from the end.
            count: The original length of ``unchecked``, for the final log message.
            done: A callback that runs when the check has ended.
        """
        if not unchecked:
            self._finish_compactions(count, done)
            return
        own = unchecked.pop()

        def answered(peers: PeerHashes) -> None:
            verdict = compare_compaction_hashes(self._member.id, own, peers, self._log) if peers else NOT_COMPARED
            for member in verdict.corrupt:
                self._raise_alarm(member)
            if verdict.is_final:
                self._checked = self._checked if verdict.corrupt else own.hash_revision
                self._finish_compactions(count - len(unchecked), done)
            else:
                self._check_compaction(unchecked, count, done)

        self._request_hashes(own.hash_revision, answered)

    def _finish_compactions(self, checked: int, done: Callable[[], None]) -> None:
        self._log.info("finished compaction hash check", {"number-of-hashes-checked": checked})
        done()

    def _with_timeout(self) -> Fields:
        return {**self._me, "timeout": Seconds(self._member.limits.request_timeout)}


def _pair(first: HashResult, second: HashResult) -> Fields:
    fields: dict[str, int] = {}
    for number, result in enumerate((first, second), start=1):
        fields[f"revision-{number}"] = result.hash_revision
        fields[f"compact-revision-{number}"] = result.compact_revision
        fields[f"hash-{number}"] = result.hash
    return fields
