"""Bring a mirror, an export or a rolling replacement into the states that are recorded for each version."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from pyetcd.migrate.runner.control_socket import send_command
from pyetcd.migrate.state.state_file import StateFile

from tests.clusters.cluster import RELEASES, Cluster
from tests.migrate.auth_client import User
from tests.migrate.methods.replace.harness import ReplaceCommand
from tests.migrate.migration_process import upstream_server
from tests.migrate.phases import reach, saved_state
from tests.migrate.workload import Client, until

CRASHES = {
    "cutover-before-commit": "cutting over",
    "cutover-after-commit": "reversing",
    "rollback-before-commit": "reversing",
    "rollback-after-commit": "following",
    "diverged": "reversing",
    "diverged-rollback-before-commit": "reversing",
    "diverged-rollback-after-commit": "copying",
}
"""The saved state after each crash. A "diverged" migration has left lockstep."""
EXPORTS = ("export-copying", "export-following", "export-lockstep", "export-prefix")
FAST_ELECTION = ("--heartbeat-interval=10", "--election-timeout=100")
QUOTA = 3 << 30
CRASHING_MAIN = """
import os, sys
from pyetcd_entry import main
try:
    from pyetcd.migrate.state.state_file import StateFile
except ImportError:  # This is the path in ec1356d and earlier.
    from pyetcd.migrate.state_file import StateFile
from pyetcd.remote_cluster.client import TXN, ClusterClient

def crash_at(point):
    if os.path.exists(os.path.join({folder!r}, point)):
        os._exit(9)

def commit(*args, original=StateFile.commit_state, **values):
    crash_at("before")
    original(*args, **values)
    crash_at("after")

def send(client, endpoint, path, *args, original=ClusterClient._send):
    response = original(client, endpoint, path, *args)
    if path == TXN and b"k/0/0" in args[0].SerializeToString():
        crash_at("write")
    return response

StateFile.commit_state, ClusterClient._send = commit, send
try:
    from pyetcd.migrate.engine.target_writer import TargetWriter
    write_to_target = TargetWriter.send
except (ImportError, AttributeError):  # Versions before 27b3ca18 send their writes through ClusterClient.
    pass
else:
    def write(writer, path, request, *args):
        response = write_to_target(writer, path, request, *args)
        if b"k/0/0" in request.SerializeToString():
            crash_at("write")
        return response
    TargetWriter.send = write
sys.exit(main())
"""


def crashing(command, folder):
    """Return a variant of an ``installed`` command that crashes at the point that a file in ``folder`` names."""
    return (*command[:-1], sys.executable, "-P", "-c", CRASHING_MAIN.format(folder=str(folder)))


def put_many(client):
    for batch in range(3):
        client.txn({b"k/%d/%d" % (batch, n): b"1" for n in range(100)}, [])


def reach_crash(phase, source, mirror):
    verb = "cutover" if "cutover" in phase else "rollback"
    reach("following" if verb == "cutover" else "reversing", source, mirror)
    if "diverged" in phase:
        User(source.endpoint, "root", StateFile(mirror.data_dir).get("fence")["password"]).put(b"stray", b"1")
        assert until(lambda: mirror.status()["reverse"]["lockstep"] is False)
        assert until(lambda: StateFile(mirror.data_dir).get("lockstep") is False)
    if "commit" in phase:
        (mirror.folder.parent / phase.split("-")[-2]).touch()
        with ThreadPoolExecutor() as pool:
            pool.submit(send_command, mirror.data_dir, verb, max_pause=60)
        assert mirror.process.wait(60) == 9
    assert saved_state(mirror) == CRASHES[phase]


@contextmanager
def running(*command):
    with subprocess.Popen(command) as process:
        try:
            yield process
        finally:
            process.kill()


def export_servers(folder):
    source = upstream_server(folder / "source", *FAST_ELECTION)
    return source, upstream_server(folder / "target", *FAST_ELECTION, "--initial-cluster-token=target")


def exporting(command, phase, source, target, *flags):
    options = [f"--from={source.endpoint}", f"--to={target.endpoint}", f"--data-dir={source.folder.parent}/export/data"]
    return running(*command, "migrate", "export", *options, *flags, *["--prefix=k"] * (phase == "export-prefix"))


def contents(server):
    return {kv.key: (kv.value, kv.lease) for kv in Client(server.endpoint).get_all().kvs if kv.key.startswith(b"k")}


def reach_export(command, phase, source, target):
    client, folder = Client(source.endpoint), source.folder.parent
    put_many(client)
    if phase == "export-lockstep":
        put_many(Client(target.endpoint))
    elif phase == "export-prefix":
        Client(target.endpoint).put(b"other", b"1")
    if phase != "export-lockstep":
        client.compact(client.revision())
    client.put(b"key", b"old", client.grant(3600, 7))
    if phase == "export-copying":
        (folder / "write").touch()
    with exporting(command, phase, source, target) as process:
        if phase == "export-copying":
            assert process.wait(60) == 9 and 0 < len(contents(target)) < len(contents(source))
            return
        for value in (b"first", b"second"):
            client.put(b"key", value, 7)
            assert until(lambda: contents(source) == contents(target))
        assert send_command(folder / "export" / "data", "status")["lockstep"] == (phase == "export-lockstep")


def replace_and_roll_back(command, folder, at_phase):
    """Replace a member and roll back, with a crash in each direction.

    ``at_phase`` receives the phase, the state file, and the values that differ between runs.
    """
    with Cluster("o", folder) as cluster, ReplaceCommand(cluster, folder) as replacing:
        state = replacing.data_dir / "replace.json"
        values = {
            "FOLDER": str(folder),
            "ETCD": RELEASES["o"][0],
            "CLUSTER": f"{cluster.status('a')['header']['cluster_id']:x}",
            "OLD_CLIENT": replacing.old[0],
            "OLD_PEER": cluster.peer_url("a"),
            "NEW_CLIENT": replacing.new[0],
            "NEW_PEER": replacing.flags[1].rpartition(",")[2],
        }
        cluster.ask("a", "put", "key", "value")
        for verb, name, flags in (
            ("start", "p0", [*replacing.flags, f"--quota-backend-bytes={QUOTA}"]),
            ("rollback", "a", [f"--program={values['ETCD']}"]),
        ):
            values[f"ID_BEFORE_{verb.upper()}"] = str(cluster.status("a")["header"]["member_id"])
            words = (*command, "migrate", "replace", verb, f"--data-dir={replacing.data_dir}")
            with running(*words, *flags):
                assert until((replacing.data_dir / f"{name}.log").exists)
            at_phase(f"{verb}-interrupted", state, values)
            subprocess.run(words, check=True, timeout=600)
            at_phase(f"{verb}-finished", state, values)
            assert cluster.ask("a", "get", "key", "--print-value-only") == "value"
            members = json.loads(cluster.ask("a", "member", "list", "-w", "json"))["members"]
            assert [each["name"] for each in members] == list(replacing.status()["members"]) == [name]
            assert verb == "rollback" or cluster.status("a")["dbSizeQuota"] == QUOTA
