"""A cluster of any etcd release or of pyetcd, with the operations that change its membership."""

import json
import os
import shutil
import signal
import subprocess
import urllib.request
from contextlib import contextmanager, suppress
from pathlib import Path

import grpc

from pyetcd.launch.etcd_process import identity_flags
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.servers import GO_GC_ENVIRONMENT, LOW_BCRYPT_COST, Server, command_under_test, free_ports
from tests.upstream_tools import TOOLS_DIRECTORY, require_tool, skip_or_fail

FLAGS = (LOW_BCRYPT_COST, "--strict-reconfig-check=false", "--pre-vote", "--unsafe-no-fsync")
LOGIN = "--user=root:secret"
PATIENCE = 120


def tool_of_3_4(name):
    path = TOOLS_DIRECTORY.parent / "conda" / "bin" / name
    if not path.exists():
        skip_or_fail("etcd 3.4 is not installed: run `make backup-peers`")
    return str(path)


def program(release):
    """Return the command of a release. "3.5" and "3.6" are the newest patch releases."""
    if release == "pyetcd":
        return command_under_test()
    if release == "3.4.16":
        return (tool_of_3_4("etcd"),)
    return (str(require_tool("etcd" if release == "3.7" else f"etcd-{release}")),)


def patiently(action):
    """Return the result of a request that is safe to repeat, once an election or a restart no longer fails it."""

    def attempt():
        with suppress(grpc.RpcError, OSError):
            return [action()]

    with suppress(AssertionError):
        return eventually(attempt, PATIENCE)[0]
    return action()


@contextmanager
def paused(pids):
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        stats = [each for pid in pids for each in Path(f"/proc/{pid}/task").glob("*/stat")]
        eventually(lambda: patiently(lambda: all(") T " in each.read_text() for each in stats if each.exists())))
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


class AgedCluster:
    """``members`` has the servers by name. The first member is always a voter."""

    def __init__(self, release, folder, size=1, flags=("--snapshot-count=20",)):
        self.release, self.folder, self.flags = release, folder, flags
        self.has_auth = self.has_alarm = False
        self.members, self._created = {}, 0
        for _ in range(size):
            self._create()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def _create(self):
        name, self._created = f"m{self._created}", self._created + 1
        self.members[name] = Server(program(self.release), self.folder / name, environment=GO_GC_ENVIRONMENT)
        return name

    @property
    def endpoints(self):
        return [each.endpoint for each in self.members.values()]

    @property
    def endpoint(self):
        return ",".join(self.endpoints)

    @property
    def login(self):
        return [LOGIN] * self.has_auth

    def peer_url(self, name):
        return f"http://127.0.0.1:{self.members[name].peer_port}"

    def identity_flags(self, name):
        return identity_flags(name, {each: self.peer_url(each) for each in self.members})

    # -- requests -----------------------------------------------------------------------------------------------

    @contextmanager
    def connect(self, endpoint=None):
        """Log in, and yield a function that sends a request, such as ``send("KV/Put", rpc.PutRequest())``."""
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        with grpc.insecure_channel(endpoint or self.endpoints[0], options) as channel:
            metadata = []

            def send(method, request, timeout=10):
                stub = channel.unary_unary(f"/etcdserverpb.{method}")
                response = getattr(rpc, type(request).__name__.replace("Request", "Response"))
                return response.FromString(stub(request.SerializeToString(), timeout=timeout, metadata=metadata))

            if self.has_auth:
                login = rpc.AuthenticateRequest(name="root", password="secret")
                metadata.append(("token", send("Auth/Authenticate", login).token))
            yield send

    def send(self, method, request, endpoint=None):
        with self.connect(endpoint) as send:
            return send(method, request)

    def ask(self, method, request, endpoint=None):
        return patiently(lambda: self.send(method, request, endpoint))

    def change(self, method, request, is_done, endpoint=None):
        """Send a request until it has taken effect. A request that fails may still have been applied."""

        def attempt():
            with suppress(grpc.RpcError):
                self.send(method, request, endpoint and endpoint())
            return is_done()

        eventually(attempt, PATIENCE)

    def listed(self, endpoint=None):
        """Return the member list by peer URL."""
        self.ask("KV/Range", rpc.RangeRequest(key=b"x"), endpoint)  # The list of etcd 3.4 is not linearizable.
        return {
            each.peerURLs[0]: each for each in self.ask("Cluster/MemberList", rpc.MemberListRequest(), endpoint).members
        }

    def contents(self, endpoint=None):
        """Return the keys with their revisions and leases, and the users."""
        keys = self.ask("KV/Range", rpc.RangeRequest(key=b"/k/", range_end=b"/k0"), endpoint).kvs
        return list(keys), list(self.ask("Auth/UserList", rpc.AuthUserListRequest(), endpoint).users)

    def write(self, count=25):
        for number in range(count):
            self.ask("KV/Put", rpc.PutRequest(key=b"/k/%d" % (number % 10), value=b"%d" % number))

    def settle(self):
        for endpoint in self.endpoints:
            self.listed(endpoint)

    # -- processes ----------------------------------------------------------------------------------------------

    def launch(self, name, *flags, release=None):
        """Start a member without waiting. ``release`` can also be a command."""
        member = self.members[name]
        member.command = release if isinstance(release, tuple) else program(release or self.release)
        advertised = f"--advertise-client-urls={member.url}"
        member.flags = (*self.identity_flags(name), advertised, *FLAGS, *self.flags, *flags)
        member.launch()

    def serves(self, name):
        """Wait until a member serves or exits, and return whether it serves."""
        member = self.members[name]
        eventually(lambda: member.is_ready() or member.process.poll() is not None, PATIENCE)
        return member.process.poll() is None

    def start(self, *flags):
        for name in self.members:
            self.launch(name, *flags)
        for name, member in self.members.items():
            assert self.serves(name), member.log_text()[-3000:]
        if self.release != "pyetcd":
            eventually(lambda: patiently(self._version).startswith(self.release[:3]), PATIENCE)
        self.settle()

    def _version(self):
        with urllib.request.urlopen(f"http://{self.endpoints[0]}/version", timeout=10) as response:
            return json.load(response)["etcdcluster"]

    def kill(self):
        for member in self.members.values():
            member.kill()

    # -- membership ---------------------------------------------------------------------------------------------

    def add_learner(self):
        url = self.peer_url(name := self._create())
        self.change(
            "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[url], isLearner=True), lambda: url in self.listed()
        )
        for endpoint in self.endpoints[:-1]:
            self.listed(endpoint)
        self.launch(name, "--initial-cluster-state=existing")
        assert self.serves(name), self.members[name].log_text()[-3000:]
        return name

    def promote(self, name):
        url = self.peer_url(name)
        request = rpc.MemberPromoteRequest(ID=self.listed()[url].ID)
        self.change("Cluster/MemberPromote", request, lambda: not self.listed()[url].isLearner, self.leader)
        if self.has_auth and self.release == "3.4.16":
            # This release issues no valid tokens until a restart if it learns of authentication from a snapshot.
            self.members[name].kill()
            self.launch(name, "--initial-cluster-state=existing")
        self.settle()

    def leader(self, endpoint=None):
        """Return the leader's endpoint."""
        id = eventually(lambda: self.ask("Maintenance/Status", rpc.StatusRequest(), endpoint).leader, PATIENCE)
        return next(
            each.clientURLs[0].removeprefix("http://") for each in self.listed(endpoint).values() if id == each.ID
        )

    def elect(self, endpoint):
        id = self.ask("Maintenance/Status", rpc.StatusRequest(), endpoint).header.member_id
        request = rpc.MoveLeaderRequest(targetID=id)
        self.change(
            "Maintenance/MoveLeader", request, lambda: self.leader(endpoint) == endpoint, lambda: self.leader(endpoint)
        )

    def remove(self, name):
        url, member = self.peer_url(name), self.members.pop(name)
        try:
            self.elect(self.endpoints[0])
            self.change(
                "Cluster/MemberRemove",
                rpc.MemberRemoveRequest(ID=self.listed()[url].ID),
                lambda: url not in self.listed(),
            )
        finally:
            member.kill()
        self.settle()
        return member

    def move_peer(self, name):
        """Give a voter another peer URL. The cluster needs three voters, or one."""
        member, id = self.members[name], self.listed()[self.peer_url(name)].ID
        member.peer_port = next(free_ports)
        url = self.peer_url(name)
        self.change(
            "Cluster/MemberUpdate", rpc.MemberUpdateRequest(ID=id, peerURLs=[url]), lambda: url in self.listed()
        )
        member.kill()
        self.launch(name)
        assert self.serves(name), member.log_text()[-3000:]
        self.settle()

    def save(self):
        path = self.folder / "saved.db"
        command = [require_tool("etcdctl"), f"--endpoints={self.endpoints[0]}", "--dial-timeout=60s", *self.login]
        subprocess.run([*command, "snapshot", "save", path], check=True, capture_output=True)
        return path

    def restore(self, snapshot, *tool):
        """Replace the data directories of the stopped members."""
        for name, member in self.members.items():
            shutil.rmtree(member.data_dir, ignore_errors=True)
            flags = f"--data-dir={member.data_dir}", *self.identity_flags(name)
            subprocess.run([*tool, "snapshot", "restore", snapshot, *flags], check=True, capture_output=True)

    # -- rules --------------------------------------------------------------------------------------------------

    def check_quorum(self, pids):
        """Check that no member writes alone, and that three members survive each loss. ``pids`` is by endpoint."""
        probe = rpc.PutRequest(key=b"/probe")
        for endpoint, pid in pids.items() if len(pids) > 1 else ():
            self.elect(endpoint)
            with self.connect(endpoint) as send, paused({*pids.values()} - {pid}), suppress(grpc.RpcError):
                send("KV/Put", probe, timeout=0.3)
                raise AssertionError(f"the member at {endpoint} acknowledged a write alone")
            if len(pids) > 2:
                other = next(each for each in pids if each != endpoint)
                self.elect(other)
                with paused([pid]):
                    self.ask("KV/Put", probe, other)
        for endpoint in pids:
            self.ask("KV/Put", probe, endpoint)

    def pids(self):
        return {each.endpoint: each.process.pid for each in self.members.values()}
