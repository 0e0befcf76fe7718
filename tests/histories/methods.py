"""Each migration method keeps a cluster's data and membership, or refuses and leaves the cluster healthy.

A method returns KEPT or REFUSED. A refusal passes only if the cluster's history justifies it.
"""

import shutil
import subprocess
import tempfile
import traceback
from contextlib import closing
from pathlib import Path

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.histories.cluster import FLAGS, PATIENCE, AgedCluster, program
from tests.histories.events import History
from tests.migrate.methods.move.move_process import Move
from tests.migrate.methods.replace.harness import ReplaceCommand, command_lines
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.servers import NotReady, command_under_test
from tests.upstream_tools import require_tool

KEPT, REFUSED = "kept", "refused"


def check_members(cluster, pids, contents):
    """Check that the members at the endpoints of ``pids`` have ``contents``, and are exactly the voters."""
    for endpoint in pids:
        assert cluster.contents(endpoint) == contents
        listed = [(*each.clientURLs, each.isLearner) for each in cluster.listed(endpoint).values()]
        assert sorted(listed) == sorted((f"http://{each}", False) for each in pids)
    assert len(cluster.ask("Maintenance/Alarm", rpc.AlarmRequest(), endpoint).alarms) == cluster.has_alarm
    cluster.ask("Maintenance/Alarm", rpc.AlarmRequest(action="DEACTIVATE", memberID=1, alarm="NOSPACE"), endpoint)
    cluster.check_quorum(pids)


def import_members(cluster):
    """Import one member at a time. If pyetcd refuses, start etcd again and return the refusal."""
    for name, member in cluster.members.items():
        member.kill()
        cluster.launch(name, release="pyetcd")
        if not cluster.serves(name):
            refusal = member.log_text(member.log_start)
            member.kill()
            cluster.launch(name)
            assert cluster.serves(name), member.log_text()[-3000:]
            return refusal
    return ""


def in_place(cluster, folder, contents):
    before = cluster.listed()
    if refusal := import_members(cluster):
        assert cluster.release == "3.4.16" and len(before) > 1 and "to etcd 3.5 first" in refusal, refusal
        return REFUSED
    for endpoint in cluster.endpoints:
        assert {url: each.ID for url, each in cluster.listed(endpoint).items()} == {
            url: each.ID for url, each in before.items()
        }
    check_members(cluster, cluster.pids(), contents)
    cluster.kill()
    for flags in ((), ("--original",)):
        command = [*command_under_test(), "check", *flags, next(iter(cluster.members.values())).data_dir]
        checked = subprocess.run(command, capture_output=True, text=True)
        assert checked.returncode == 0, checked.stdout
    return KEPT


def replace(cluster, folder, contents, *flags):
    with ReplaceCommand(cluster, folder, *cluster.login, *flags, *FLAGS) as replacing:
        process = replacing.launch("start", *replacing.flags)
        try:
            output, _ = process.communicate(timeout=5 * PATIENCE)
        finally:
            process.kill()
        if process.returncode:
            is_justified = (
                cluster.release == "3.4.16" or cluster.has_alarm or (flags and "blocker  stored members" in output)
            )
            assert is_justified and "not possible" in output, output
            return REFUSED
        processes = command_lines().items()
        pids = {
            each: pid
            for each in replacing.new
            for pid, argv in processes
            if f"--advertise-client-urls=http://{each}" in argv
        }
        assert len(pids) == len(cluster.members)
        check_members(cluster, pids, contents)
    return KEPT


def replace_with_etcd(cluster, folder, contents):
    return replace(cluster, folder, contents, f"--program={program('3.6')[0]}")


def restore(cluster, folder, contents):
    with AgedCluster("pyetcd", folder) as target:
        target.has_auth, target.has_alarm = cluster.has_auth, cluster.has_alarm
        target.restore(cluster.save(), *command_under_test())
        target.start()
        check_members(target, target.pids(), contents)
    return KEPT


def _cut_over(cluster, data_dir):
    run_subcommand("verify", data_dir)
    result = run_subcommand("cutover", data_dir, "--fence=none", check=False)
    assert not result["exit_status"] or (cluster.has_alarm and "NOSPACE" in str(result)), result
    return REFUSED if result["exit_status"] else KEPT


def mirror(cluster, folder, contents):
    with closing(Mirror(cluster.endpoints, folder, "--forward-writes", *cluster.login)) as target:
        target.start(PATIENCE)
        outcome = _cut_over(cluster, target.data_dir)
        assert cluster.contents(target.endpoint) == contents
        assert len(cluster.listed(target.endpoint)) == 1
    return outcome


def start_move(moving, target, seed):
    """Start a seeded move and its target. Return whether the target follows the source."""
    try:
        moving.start()
    except NotReady:
        return False
    target.restore(seed, require_tool("etcdutl"))
    target.start()
    eventually(lambda: moving.process.poll() is not None or "revision" in moving.status(), PATIENCE)
    return moving.process.poll() is None


def move(cluster, folder, contents):
    seed = folder / "seed.db"
    login = [f"--{side}user=root:secret" for side in ("", "to-") if cluster.has_auth]
    with (
        AgedCluster("3.7", folder, len(cluster.members)) as target,
        closing(Move(cluster, target, folder, f"--seed={seed}", *login)) as moving,
    ):
        target.has_auth, target.has_alarm = cluster.has_auth, cluster.has_alarm
        if cluster.has_auth:  # The members' scripts pass the same flag, with the key that the move creates.
            target.flags += (f"--auth-token=jwt,priv-key={folder / 'jwt.key'},sign-method=HS256",)
        if not start_move(moving, target, seed):
            assert cluster.has_alarm and "the source's NOSPACE alarm" in moving.log_text(), moving.log_text()
            return REFUSED
        if (outcome := _cut_over(cluster, moving.state)) == KEPT:
            check_members(target, target.pids(), contents)
    return outcome


METHODS = (restore, mirror, move, replace_with_etcd, replace, in_place)


def _copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def migrate_history(seed, folder, methods=METHODS):
    """Build the cluster of ``seed``, and apply each method to a copy. Return the history and the outcomes."""
    history, outcomes = History(seed, folder), {}
    with history.cluster as cluster:
        try:
            history.build()
            contents = cluster.contents()
            cluster.kill()
            for member in cluster.members.values():
                _copy(member.data_dir, member.folder / "aged")
            for method in methods:
                cluster.start()
                (folder / method.__name__).mkdir()
                outcomes[method.__name__] = method(cluster, folder / method.__name__, contents)
                if outcomes[method.__name__] == REFUSED:
                    check_members(cluster, cluster.pids(), contents)
                cluster.kill()
                for member in cluster.members.values():
                    _copy(member.folder / "aged", member.data_dir)
        except Exception as error:
            error.add_note(f"seed {seed}: {', '.join(history.told)}; earlier methods: {outcomes}")
            raise
    return history.told, outcomes


def passes(methods, seed):
    """Run one seed and print its result. Worker processes cannot import a function from ``__main__.py``."""
    folder = Path(tempfile.mkdtemp(prefix=f"history-{seed}-"))
    try:
        told, outcomes = migrate_history(seed, folder, methods)
    except Exception:
        print(f"seed {seed} failed, and its files are in {folder}:\n{traceback.format_exc()}", flush=True)
        return False
    shutil.rmtree(folder)
    print(f"seed {seed}: {', '.join(told)}\n  {', '.join(map(' '.join, outcomes.items()))}", flush=True)
    return True
