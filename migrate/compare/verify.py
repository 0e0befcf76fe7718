"""Verify that the target and the source cluster have the same hashes, keys, leases, users and roles.

The file DATA_DIR/migrate/verify.json holds the progress of a running verification, or the result of the last
verification. A cutover runs only if that file has a successful result.
"""

from __future__ import annotations

import json
import time
from abc import ABC, abstractmethod
from functools import partial
from typing import Any

from pyetcd.base.durable_files import write_atomically
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import ClusterUnavailable
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread, run_or_retry_later

from ..background_task_names import VERIFICATION_FILE
from ..errors import MigrateError
from ..state.state_file import VERIFY_JSON, StateFile
from .diff import Diff

SAVE_INTERVAL_SECONDS = 1.0  # interval for saving the progress
NO_PROGRESS_TIMEOUT_SECONDS = 60.0  # after this long without progress, the command fails with the last error
Part = dict[str, Any]


class VerificationRunner(ABC):
    """Runs the comparison of a migration's target with the source cluster, and saves the result.

    Only one verification runs at a time. An interrupted verification resumes where it stopped.
    """

    def __init__(self, state_file: StateFile, source: ClusterClient, errors: ErrorTracker) -> None:
        self.path = state_file.state_dir / VERIFY_JSON
        self.errors = errors
        self.source = source
        self.running: Diff | None = None
        self._saved_at = 0.0
        self._stop = False
        self._last = self._load_last()

    def _load_last(self) -> dict[str, Any]:
        """Load the verification result or progress that was saved before a restart.

        A corrupt file is ignored.
        """
        try:
            found = json.loads(self.path.read_text())
            if "passed" in found:
                _summary(found)
            else:
                Diff(**found["progress"])
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, KeyError, TypeError) as error:
            self.errors.record("ignoring the last verification", f"{self.path} is corrupt ({error!r})")
            return {}
        return dict(found)

    def last(self) -> dict[str, Any]:
        """Return the last verification's result, or its progress if it was interrupted, or {} if none has run."""
        return self._last

    def status(self) -> dict[str, Any]:
        """Return the progress of the running verification, or else the summary of the last verification."""
        running, last = self.running, self.last()
        if running is not None:
            return {"running": True, "compared": running.compared, "total": running.total}
        if "passed" not in last:
            return {"running": False, **({"unfinished": last["progress"]["compared"]} if last else {})}
        return {"running": False, **_summary(last)}

    def stop(self) -> None:
        """Stop a running verification and keep its progress."""
        self._stop = True

    def run(self, restart: bool = False) -> dict[str, Any]:
        """Run a verification and return the result.

        An unfinished earlier verification is resumed unless ``restart`` is true. After a temporary error from the disk
        or the source cluster, the verification continues from the key at which it was interrupted. Raises MigrateError
        if another verification is already running, or if ``stop`` is called during the verification.
        """
        if self.running is not None:
            raise MigrateError("a verification is already running; wait for it to finish")
        unfinished = {} if restart else self.last().get("progress", {})
        diff = self.running = Diff(**unfinished)
        self._stop = False
        self.source.identity.mark_unverified()  # reject a different cluster instead of comparing with it
        try:
            outcome = self._compare_with_retries(diff)
        except Exception:
            self._save({"progress": diff.as_dict()})
            raise
        finally:
            self.running = None
        self._save(outcome)
        return outcome

    def _compare_with_retries(self, diff: Diff) -> dict[str, Any]:
        outcome: dict[str, Any] = {}
        fatal_errors: list[Exception] = []
        started = time.time()
        self._progress_at = time.monotonic()

        def step() -> None:
            outcome.update(self._compare(diff, started))
            self._work.stop()

        def on_failure(problem: Exception) -> float:
            refused = isinstance(problem, MigrateError) and not isinstance(problem, ClusterUnavailable)
            if refused or time.monotonic() - self._progress_at > NO_PROGRESS_TIMEOUT_SECONDS:
                fatal_errors.append(problem)
                self._work.stop()
            return RETRY_INTERVAL_SECONDS

        self._work = SupervisedThread("the verification", step, self.errors, on_failure=on_failure)
        self._work.run()
        if fatal_errors:
            raise fatal_errors[0]
        return outcome

    @abstractmethod
    def _compare_parts(self, diff: Diff) -> tuple[Part, Part, Part]:
        """Compare the keys into ``diff``, and return the results for the hashes, the leases and the users."""

    def _compare(self, diff: Diff, started: float) -> dict[str, Any]:
        hashes, leases, users = self._compare_parts(diff)
        return {
            "passed": diff.equal and hashes["equal"] is not False and leases["equal"] and users["equal"],
            "started": started,
            "finished": time.time(),
            "hash": hashes,
            "keys": diff.as_dict(),
            "leases": leases,
            "auth": users,
        }

    def _on_page(self, diff: Diff) -> None:
        if self._stop:
            raise MigrateError("the verification was stopped; run 'pyetcd migrate verify' again to resume it")
        self._progress_at = time.monotonic()
        self._work.mark_recovered()
        if time.monotonic() - self._saved_at > SAVE_INTERVAL_SECONDS:
            self._saved_at = time.monotonic()
            progress = json.dumps({"progress": diff.as_dict()})
            self.errors.attempt(VERIFICATION_FILE, partial(write_atomically, self.path, progress))

    def _save(self, result: dict[str, Any]) -> None:
        """Save a verification's result or progress in verify.json. If the write fails, retry it in the background."""
        self._last = result
        run_or_retry_later(
            VERIFICATION_FILE, lambda: write_atomically(self.path, json.dumps(self._last, indent=1)), self.errors
        )


def _summary(outcome: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a verification result that appear in the migration's status."""
    age = round(time.time() - outcome["finished"], 1)
    keys = {name: outcome["keys"][name] for name in ("compared", "missing", "extra", "different")}
    return {"passed": outcome["passed"], "age_seconds": age, **keys}
