"""Runs the new pyetcd member of a migration inside the current process."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any

from pyetcd.cli.shutdown_signals import on_shutdown
from pyetcd.migrate.errors import MigrateError
from pyetcd.operations.config.config import Config
from pyetcd.operations.logs.logger import Logger
from pyetcd.remote_cluster.recent_errors import describe_error
from pyetcd.server.process.unused_libraries import leave_out_unused_libraries

if TYPE_CHECKING:
    from pyetcd.server.mirror.migration_interface import MirrorControl
    from pyetcd.server.process.restart import Restarter
    from pyetcd.server.process.serve import Process, ServerLike


def serve_mirror(
    config: Config,
    log: Logger,
    on_serving: Callable[[MirrorControl], object],
    *,
    accepts_writes: bool = False,
    on_signal: Callable[[], object] = lambda: None,
    on_stopping: Callable[[], object] = lambda: None,
    restarter: Restarter | None = None,
) -> int:
    """Run the migration's new pyetcd member until the member stops, and return the exit status.

    Args:
        config: The member's configuration.
        log: The member's logger.
        on_serving: A callback that runs when the member begins to serve clients. The callback receives an object that
            controls the member.
        accepts_writes: Whether the member accepts writes from the start.
        on_signal: A callback that runs each time the process receives a shutdown signal.
        on_stopping: A callback that runs on a separate thread before the member begins to stop.
        restarter: Restarts the process after a full disk.
    """
    leave_out_unused_libraries()
    from pyetcd.server.mirror.server import MirrorServer
    from pyetcd.server.process.serve import serve

    def begin(control: MirrorControl) -> None:
        on_shutdown(on_signal)
        on_serving(control)

    def build(process: Process) -> ServerLike:
        server = process.plain_server()
        return MirrorServer(
            server, accepts_writes=accepts_writes, on_serving=begin, on_stopping=on_stopping, stop_server=process.stop
        )

    return serve(config, log, build, restarter=restarter)


class FinalTask:
    """Runs a function on a separate thread while the member is running, and stops the member afterward."""

    def __init__(self, work: Callable[[MirrorControl], dict[str, Any]]) -> None:
        self._work = work
        self._result: Future[dict[str, Any]] = Future()

    def start(self, member: MirrorControl) -> None:
        threading.Thread(target=self._run, args=(member,), name="final task", daemon=True).start()

    def _run(self, member: MirrorControl) -> None:
        try:
            self._result.set_result(self._work(member))
        except Exception as error:  # The main thread reports every kind of error.
            self._result.set_exception(MigrateError(describe_error(error)))
        member.stop()

    def result(self) -> dict[str, Any]:
        """Return the result of the function that was passed to the constructor.

        Call this method after the member has stopped. Raises MigrateError if the function failed or has not finished.
        """
        if not self._result.done():
            raise MigrateError(
                "the new pyetcd member stopped before the copy or cutover had finished; run the same command again"
            )
        return self._result.result()
