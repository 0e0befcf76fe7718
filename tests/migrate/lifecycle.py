"""A migration that a test can bring into any state of its life, with the source it belongs to.

It reaches its source through a network that can be cut, stalled or led elsewhere, and keeps its data on a small disk.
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
from pyetcd.migrate.control_socket import NotRunning, ask
from pyetcd.migrate.journal import Journal
from pyetcd.migrate.states import State

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.cluster_contents import AUTH, alarms, furnish, people, picture
from tests.migrate.migration_process import Mirror
from tests.migrate.proxy import Proxy
from tests.migrate.small_disk import SmallDisk
from tests.migrate.workload import Client, until
from tests.migrate.write_ledger import Ledger
from tests.servers import NotReady, Server, our_command

CLOCK = Path(__file__).parent / "clock"
DISK_MEGABYTES = 500  # two logs of 61 MB while the source is copied anew, and what a start wants to be free
TOO_SMALL = 1_000_000  # bytes a file may have: not enough for a log
PATIENT = {"max_pause": 600.0, "max_lag": 100_000, "max_lag_seconds": 600.0}


class Rules(NamedTuple):
    """The rules of a state, whatever has happened before."""

    writable: str
    process: str = ""  # the state it says it is in, when there has to be one
    other: str = ""  # what the other side is to the one that takes the writes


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


class Life:
    """``state``: the one it is in; "" when nobody knows, because a test has failed."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.disk = SmallDisk(folder / "disk", DISK_MEGABYTES, or_folder=True)
        self.data_dir = self.disk.path / "data"
        self.clock = folder / "clock"
        self.state = ""
        self.source = self.mirror = Server(our_command(), folder)  # until there are any
        self.switch: Future[Any] | None = None  # the cutover under way
        self.beside = ThreadPoolExecutor()
        self._number = 0
        self._proxies = ExitStack()

    def close(self) -> None:
        self.mirror.kill()
        self.source.kill()
        self._proxies.close()
        self.beside.shutdown()
        self.disk.close()

    # -- into a state -----------------------------------------------------------------------------------------------

    def reach(self, state: str) -> None:
        """Go to a state from the present one when that leads there, else with a new migration."""
        way = [state]
        while way[-1] != self.state and way[-1] in COMES_AFTER:
            way.append(COMES_AFTER[way[-1]])
        if way[-1] != self.state:
            self._plan()
        steps: dict[str, Callable[[], object]] = {
            "copying": self._copy_for_ever,
            "failed": self._fail_to_copy,
            "following": self.mirror.start,
            "cutting over": self._stall_in_the_switch,
            "reversing": self.cut_over,
            "done": self._complete,
            "rolled back": lambda: self.ask("rollback", **PATIENT),
        }
        self.state = ""
        for each in reversed(way[:-1]):
            steps[each]()
        self.state = state

    def _plan(self) -> None:
        """Begin a new migration; of a new source, too, unless the old one is open and nobody's mirror."""
        self.mirror.kill()
        shutil.rmtree(self.data_dir, ignore_errors=True)
        if self.state not in ("planned", "copying", "failed", "following", "rolled back"):
            self.source.kill()
            self._number += 1
            self.source = Server(our_command(), self.folder / f"source{self._number}")
            self.source.start()
            furnish(self.there, "source", keys=20)
            self.people = people(self.there)
            self.proxy = self._proxies.enter_context(closing(Proxy(self.source.endpoint)))
        self.clock.write_text("0")
        self.mirror = self.command()
        self.ledger = Ledger({"source": self.source.endpoint, "mirror": self.mirror.endpoint})
        self.ledger.acknowledged[b"/source/held"] = b"1"  # as long as its lease lives

    def command(self, source: str = "") -> Mirror:
        """``migrate start`` on the data directory, as the operator gives it; from another ``source``, by mistake."""
        mirror = Mirror([source or self.proxy.endpoint], self.folder / "member")
        mirror.data_dir = self.data_dir
        mirror.environment = {"PYTHONPATH": str(CLOCK), "WRONG_CLOCK": str(self.clock)}
        return mirror

    def _copy_for_ever(self) -> None:
        """Copy one byte a second."""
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
        assert Journal(self.data_dir).state is State.FAILED

    def _stall_in_the_switch(self) -> None:
        """Fence the source, but keep its answer back."""
        assert self.ask("verify")["passed"]
        self.proxy.stall_at(AUTH.encode() + b"AuthEnable")
        self.switch = self.beside.submit(self.ask, "cutover", fence="auth", **PATIENT)
        assert until(lambda: self.ledger.writable() == "nobody")

    def cut_over(self) -> None:
        assert self.ask("verify")["passed"]
        self.ask("cutover", fence="auth", **PATIENT)

    def _complete(self) -> None:
        self.ask("stop", complete=True)
        self.left = picture(self.there)

    # -- what an operator does --------------------------------------------------------------------------------------

    def start_again(self) -> None:
        """Give the same command; everything under way in the network is gone with the process."""
        self.proxy.cut()
        self.proxy.mend()
        if self.state == "done":  # then it is an ordinary member
            plain = Server(our_command(), self.mirror.folder)
            plain.data_dir, plain.client_port = self.data_dir, self.mirror.client_port
            self.mirror = plain
        self.mirror.start()

    def copy_now(self) -> None:
        """Begin, or go on, without holding back; nobody waits for it."""
        self.mirror.kill()
        self.mirror.launch()

    def see_the_copy_through(self) -> None:
        """Give the command again whenever it has ended, until the member follows."""

        def follows() -> bool:
            if has_ended(self.mirror):
                self.mirror.start()
            status = self.status()
            return status.get("state") == "following" and "revision" in status  # and the member serves

        assert until(follows)

    # -- what it says -----------------------------------------------------------------------------------------------

    def ask(self, verb: str, **arguments: Any) -> dict[str, Any]:
        return ask(self.data_dir, verb, timeout=300, **arguments)

    def status(self) -> dict[str, Any]:
        """Return the status; empty while no process answers."""
        try:
            return self.ask("status")
        except NotRunning:
            return {}

    @property
    def here(self) -> Client:
        return Client(self.mirror.endpoint)

    @property
    def there(self) -> Client:
        """The source; while it is fenced, as the user root that the fence has made."""
        client = Client(self.source.endpoint)
        if password := Journal(self.data_dir).get("fence", {}).get("password"):
            request = rpc.AuthenticateRequest(name="root", password=password)
            with suppress(grpc.RpcError):  # authentication is off again
                token = client.call(AUTH + "Authenticate", request, rpc.AuthenticateResponse).token
                client.metadata = [("token", token)]
        return client

    # -- what must hold ---------------------------------------------------------------------------------------------

    def check(self, state: str) -> None:
        """Check all RULES and every promise to the clients."""
        rules = RULES[state]
        if rules.process:
            assert until(lambda: self.status().get("state") == rules.process), self.status()
        assert until(lambda: self.ledger.writable() == rules.writable), f"not the {rules.writable} takes the writes"
        main = self.here if rules.writable == "mirror" else self.there
        assert self.ledger.lost(main) == []
        if rules.writable == "source":
            assert until(self._is_as_before), (people(self.there), alarms(self.there))
        if rules.other == "equal":
            assert until(self._are_equal), self.status()
        if rules.other == "left alone":
            assert picture(self.there) == self.left
        if state in ("following", "rolled back"):
            assert self.ask("verify")["passed"]
            assert self.ask("cutover", dry_run=True, **PATIENT)["obstacles"] == []
        self.state = state

    def _is_as_before(self) -> bool:
        """Return whether the source has its own users, and no alarm."""
        try:
            return (people(self.there), alarms(self.there)) == (self.people, [])
        except grpc.RpcError:  # our user is just going
            return False

    def _are_equal(self) -> bool:
        """Revisions too, unless the reverse mirror says that they differ."""
        try:
            here, there = self.here.get_all().kvs, self.there.get_all().kvs
        except grpc.RpcError:  # about to start again on a new copy
            return False
        if self.status().get("reverse", {}).get("lockstep", True):
            return bool(here == there)
        return [(kv.key, kv.value, kv.lease) for kv in here] == [(kv.key, kv.value, kv.lease) for kv in there]


def has_ended(server: Server) -> bool:
    return server.process is None or server.process.poll() is not None
