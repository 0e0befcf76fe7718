"""A mirror or a move with its servers, and a file that stands for the proxy in front of them."""

import sys
from contextlib import ExitStack
from itertools import count

import grpc
from pyetcd.migrate.runner.control_socket import send_command
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import PRIMARY_STATES

from tests.migrate.methods.mirror.test_kine import Kine, create
from tests.migrate.methods.move.move_process import Move
from tests.migrate.migration_process import Mirror, upstream_server
from tests.migrate.source_clusters import advertising_server
from tests.migrate.switch import faulty_main
from tests.migrate.workload import Client, until
from tests.upgrades.migration_scenarios import FAST_ELECTION


class Scene(ExitStack):
    def __init__(self, folder, method, kind="etcd", *, has_faults=False):
        super().__init__()
        self.folder, self.kind, self.proxy = folder, kind, folder / "proxy"
        self.source = (
            Kine(folder / "source") if kind == "kine" else advertising_server(folder / "source", *FAST_ELECTION)
        )
        if method == "mirror":
            self.process = self.target = Mirror([self.source.endpoint], folder / "mirror")
            self.process.flags += (f"--advertise-client-urls=http://{self.target.endpoint}",)
            self.data_dir = self.process.data_dir
        else:
            self.target = upstream_server(folder / "target", *FAST_ELECTION, "--initial-cluster-token=target")
            self.process = Move(self.source, self.target, folder / "move")
            self.data_dir = self.process.state
        if has_faults:
            main = "env", f"FAULTS={folder}", sys.executable, "-P", faulty_main.__file__
            self.process.command = (*main, *self.process.command[1:])
        self.commands = {
            "hold_command": f"echo held > {self.proxy}",
            "route_command": f"test ! -e {folder}/fail-route && echo $PYETCD_PRIMARY > {self.proxy}",
        }
        self.written, self._numbers = set(), count()

    def start(self, prepare=lambda: None):
        for server in {self.source, self.target} - {self.process}:
            self.enter_context(server)
        prepare()
        self.enter_context(self.process)
        self.proxy.write_text(f"http://{self.source.endpoint}")
        assert send_command(self.data_dir, "verify")["passed"]
        return self

    @property
    def state(self):
        return StateFile(self.data_dir).state

    @property
    def primary(self):
        return self.target if self.state in PRIMARY_STATES else self.source

    @property
    def is_routed(self):
        return self.proxy.read_text().strip() == f"http://{self.primary.endpoint}"

    def switch(self, direction, **options):
        return send_command(self.data_dir, direction, **{"max_pause": 60, "max_lag_seconds": 60, **options})

    def write(self, server):
        key = b"/registry/%d" % next(self._numbers)
        try:
            create(server.endpoint, key)
        except grpc.RpcError:
            return False
        self.written.add(key)
        return True

    def assert_primary_is(self, server):
        """The server has the clients and every acknowledged write, and a previous primary is closed."""
        assert self.primary is server
        assert until(lambda: self.is_routed and self.write(server))
        if server is self.target or self.kind != "kine":
            assert self.written <= {kv.key for kv in Client(server.endpoint).get_all().kvs}
        if self.kind != "kine" and StateFile(self.data_dir).get("cutover"):
            assert not self.write(self.source if server is self.target else self.target)
