"""A migration and its source, which a test can put into any state.

The migration reaches the source through a proxy that can drop, stall or reroute connections. Its data is on a small
disk.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any, NamedTuple

import grpc
import pytest
from pyetcd.migrate.runner.control_socket import NotRunning, send_command
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import State

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.cluster_contents import AUTH, alarms, capture_contents, people, write_sample_data
from tests.migrate.migration_process import Mirror
from tests.migrate.proxy import Proxy
from tests.migrate.small_disk import SmallDisk
from tests.migrate.workload import Client, until
from tests.migrate.write_ledger import Ledger
from tests.servers import NotReady, Server, command_under_test
from tests.shifted_clock import ShiftedClock

DISK_MEGABYTES = 500  # two 61 MB WAL segments during a new copy, plus the free space that a restart requires
TOO_SMALL = 1_000_000  # a file size limit in bytes, which is too small for a WAL segment
RELAXED_LIMITS = {"max_pause": 600.0, "max_lag": 100_000, "max_lag_seconds": 600.0}


class Rules(NamedTuple):
    """The invariants of a state, regardless of earlier events."""

    writable: str
    process: str = ""  # the state that the process must report, or "" if no process needs to run
    other: str = ""  # how the other side must compare with the primary


RULES = {
    "planned": Rules("source"),
    "copying": Rules("source", "copying"),
    "failed": Rules("source"),
    "following": Rules("source", "following", "equal"),
    "cutting over": Rules("nobody", "cutting over"),
    "reversing": Rules("mirror", "reversing", "equal"),
    "done": Rules("mirror", "", "left alone"),
    "rolled back": Rules("source", "following", "equal"),
}
COMES_AFTER = {
    "copying": "planned",
    "failed": "planned",
    "following": "planned",
    "cutting over": "following",
    "reversing": "following",
    "done": "reversing",
    "rolled back": "reversing",
}


class MigrationLifecycle:
    """A migration under test. ``state`` is its current state, or "" if that is unknown after a failed test."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.disk = SmallDisk(folder / "disk", DISK_MEGABYTES, or_folder=True)
        self.data_dir = self.disk.path / "data"
        self.clock = ShiftedClock(folder / "clock")
        self.state = ""
        self.source = self.mirror = Server(command_under_test(), folder)  # placeholders
        self.switch: Future[Any] | None = None  # the cutover in progress
        self.beside = ThreadPoolExecutor()
        self._number = 0
        self._proxies = ExitStack()

    def close(self) -> None:
        self.mirror.kill()
        self.source.kill()
        self._proxies.close()
        self.beside.shutdown()
        self.disk.close()

    # -- reaching a state ----------------------------------------------------------------------------------------------

    def reach(self, state: str) -> None:
        """Advance to ``state``, or start over with a new migration if that state is not reachable from the current
        state.
        """
        way = [state]
        while way[-1] != self.state and way[-1] in COMES_AFTER:
            way.append(COMES_AFTER[way[-1]])
        if way[-1] != self.state:
            self._plan()
        steps: dict[str, Callable[[], object]] = {
            "copying": self._start_endless_copy,
            "failed": self._fail_to_copy,
            "following": self.mirror.start,
            "cutting over": self._stall_in_cutover,
            "reversing": self.cut_over,
            "done": self._complete,
            "rolled back": lambda: self.ask("rollback", **RELAXED_LIMITS),
        }
        self.state = ""
        for each in reversed(way[:-1]):
            steps[each]()
        self.state = state

    def _plan(self) -> None:
        """Set up a new migration. The source is also replaced, unless it is known to be the unfenced primary."""
        self.mirror.kill()
        shutil.rmtree(self.data_dir, ignore_errors=True)
        if self.state not in ("planned", "copying", "failed", "following", "rolled back"):
            self.source.kill()
            self._number += 1
            self.source = Server(command_under_test(), self.folder / f"source{self._number}")
            self.source.start()
            write_sample_data(self.there, "source", keys=20)
            self.people = people(self.there)
            self.proxy = self._proxies.enter_context(closing(Proxy(self.source.endpoint)))
        self.clock.shift(0)
        self.mirror = self.command()
        self.ledger = Ledger({"source": self.source.endpoint, "mirror": self.mirror.endpoint})
        self.ledger.acknowledged[b"/source/held"] = b"1"  # exists for as long as its lease does

    def command(self, source: str = "") -> Mirror:
        """Return an unstarted ``migrate start`` process on the data directory. ``source`` overrides --from."""
        mirror = Mirror([source or self.proxy.endpoint], self.folder / "member")
        mirror.data_dir = self.data_dir
        mirror.environment = dict(self.clock.environment)
        return mirror

    def _start_endless_copy(self) -> None:
        """Start a copy that never finishes, because it is limited to one byte per second."""
        self.mirror.flags = ("--max-rate=1",)
        self.mirror.launch()
        self.mirror.flags = ()
        assert until(lambda: self.status().get("copy", {}).get("done"))

    def _fail_to_copy(self) -> None:
        command = self.mirror.command
        self.mirror.command = ("prlimit", f"--fsize={TOO_SMALL}", *command)
        with pytest.raises(NotReady, match="exited with 1"):
            self.mirror.start()
        self.mirror.command = command
        assert StateFile(self.data_dir).state is State.FAILED

    def _stall_in_cutover(self) -> None:
        """Start a cutover, and hold back the response to the request that fences the source."""
        assert self.ask("verify")["passed"]
        self.proxy.stall_at(AUTH.encode() + b"AuthEnable")
        self.switch = self.beside.submit(self.ask, "cutover", fence="auth", **RELAXED_LIMITS)
        assert until(lambda: self.ledger.writable() == "nobody")

    def cut_over(self) -> None:
        assert self.ask("verify")["passed"]
        self.ask("cutover", fence="auth", **RELAXED_LIMITS)

    def _complete(self) -> None:
        self.ask("stop", complete=True)
        self.left = capture_contents(self.there)

    # -- user actions --------------------------------------------------------------------------------------------------

    def start_again(self) -> None:
        """Discard the old process's in-flight network traffic, and run the same command again."""
        self.proxy.cut()
        self.proxy.mend()
        if self.state == "done":  # a completed migration starts as an ordinary member
            plain = Server(command_under_test(), self.mirror.folder)
            plain.data_dir, plain.client_port = self.data_dir, self.mirror.client_port
            self.mirror = plain
        self.mirror.start()

    def copy_now(self) -> None:
        """Restart the process without a rate limit, and do not wait for it."""
        self.mirror.kill()
        self.mirror.launch()

    def finish_copy(self) -> None:
        """Restart the process whenever it exits, until the mirror is replicating."""

        def follows() -> bool:
            if has_exited(self.mirror):
                self.mirror.start()
            status = self.status()
            return status.get("state") == "following" and "revision" in status  # the member is also serving

        assert until(follows)

    # -- status --------------------------------------------------------------------------------------------------------

    def ask(self, verb: str, **arguments: Any) -> dict[str, Any]:
        return send_command(self.data_dir, verb, timeout=300, **arguments)

    def status(self) -> dict[str, Any]:
        """Return the status, or an empty dictionary if no process responds."""
        try:
            return self.ask("status")
        except NotRunning:
            return {}

    @property
    def here(self) -> Client:
        return Client(self.mirror.endpoint)

    @property
    def there(self) -> Client:
        """A client for the source. While the source is fenced, it authenticates as the fence's root user."""
        client = Client(self.source.endpoint)
        if password := StateFile(self.data_dir).get("fence", {}).get("password"):
            request = rpc.AuthenticateRequest(name="root", password=password)
            with suppress(grpc.RpcError):  # authentication has been disabled again
                token = client.call(AUTH + "Authenticate", request, rpc.AuthenticateResponse).token
                client.metadata = [("token", token)]
        return client

    # -- invariants ----------------------------------------------------------------------------------------------------

    def check(self, state: str) -> None:
        """Check the RULES of ``state``, and check that no acknowledged write was lost."""
        rules = RULES[state]
        if rules.process:
            assert until(lambda: self.status().get("state") == rules.process), self.status()
        assert until(lambda: self.ledger.writable() == rules.writable), (
            f"expected writes to be accepted by: {rules.writable}"
        )
        main = self.here if rules.writable == "mirror" else self.there
        assert self.ledger.lost(main) == []
        if rules.writable == "source":
            assert until(self._is_as_before), (people(self.there), alarms(self.there))
        if rules.other == "equal":
            assert until(self._are_equal), self.status()
        if rules.other == "left alone":
            assert capture_contents(self.there) == self.left
        if state in ("following", "rolled back"):
            assert self.ask("verify")["passed"]
            assert self.ask("cutover", dry_run=True, **RELAXED_LIMITS)["obstacles"] == []
        self.state = state

    def _is_as_before(self) -> bool:
        """Return whether the source has its original users and no alarms."""
        try:
            return (people(self.there), alarms(self.there)) == (self.people, [])
        except grpc.RpcError:  # the fence's root user is being deleted
            return False

    def _are_equal(self) -> bool:
        """Return whether both sides have the same keys. In lockstep, the revisions are also compared."""
        try:
            here, there = self.here.get_all().kvs, self.there.get_all().kvs
        except grpc.RpcError:  # the process is restarting to load a new copy
            return False
        if self.status().get("reverse", {}).get("lockstep", True):
            return bool(here == there)
        return [(kv.key, kv.value, kv.lease) for kv in here] == [(kv.key, kv.value, kv.lease) for kv in there]


def has_exited(server: Server) -> bool:
    return server.process is None or server.process.poll() is not None
