"""Check that Vault and Patroni keep their etcd locks during a migration or an etcd leader failure.

There are two scenarios, and each starts with three upstream etcd members:

1. Replace each member with a pyetcd member, and then kill the leader.
2. Replicate the cluster to a pyetcd server, connect both applications to that server, and then perform the cutover.

If the server under test is upstream etcd, nothing is migrated. The output of that run is the baseline with which
pyetcd's output is compared.

If $COMPAT_LOGS names a directory, the logs are copied to that directory.

usage: compatibility_checks.py ENVIRONMENT

ENVIRONMENT is the directory of the conda environment in which the applications are installed.
"""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import takewhile
from pathlib import Path

from pyetcd.compat.kubernetes.processes import ScenarioFailed
from pyetcd.compat.result_types import BROKEN
from pyetcd.launch.split_command_line import split_command

from .cluster import Cluster, MigratingCluster
from .locks import is_still_held, read_lock
from .postgresql import Patroni
from .unprivileged_os_user import Account, unprivileged_account
from .vault import Vault

Application = Vault | Patroni


def check_step(
    feature: str,
    action: Callable[[], None],
    cluster: Cluster,
    holders: Sequence[Application],
    restarted: Sequence[Application] = (),
) -> None:
    """Run ``action``, and then check the applications. Raises ScenarioFailed if a check fails.

    The applications in ``holders`` must keep their etcd locks and their data. The applications in ``restarted`` must
    keep only their data.
    """
    before = [(one, read_lock(cluster.urls, one.lock_prefix), one.leader()) for one in holders]
    try:
        action()
        for one, lock, leader in before:
            if lock is None or not is_still_held(cluster.urls, one.lock_prefix, lock) or one.leader() != leader:
                raise ScenarioFailed(f"{one.name} lost its lock")
            print(f"{feature}: {one.name} still holds its lock and is still renewing its lease")
        for one in (*holders, *restarted):
            if not one.write_and_read_back(feature):
                raise ScenarioFailed(f"{one.name} rejected a write or lost data")
            print(f"{feature}: {one.name} accepts a write and has all earlier writes")
    except ScenarioFailed as failure:
        print(f"{feature}: {BROKEN} {' '.join(str(failure).split())}")
        raise


def replace_and_kill_leader(cluster: Cluster, vault: Vault, patroni: Patroni) -> None:
    check_step("replace", cluster.replace_members, cluster, (vault, patroni))
    check_step("leader-failure", cluster.kill_leader, cluster, (vault, patroni))


def move_clients_and_cut_over(cluster: Cluster, vault: Vault, patroni: Patroni) -> None:
    def move_clients() -> None:
        cluster.start_mirror()
        vault.switch_endpoints(cluster.urls)
        patroni.switch_endpoints(cluster.urls)

    # Vault reads its endpoints only at startup, and an active node releases its lock when it shuts down.
    check_step("move-clients", move_clients, cluster, (patroni,), restarted=(vault,))
    check_step("cutover", cluster.cut_over, cluster, (vault, patroni))


def run(scenario: Callable[[Cluster, Vault, Patroni], None], programs: Path, account: Account) -> None:
    folder = Path(os.environ["COMPAT_FOLDER"]) / scenario.__name__
    folder.mkdir()
    with ExitStack() as stack:
        stack.callback(_keep_logs, folder)
        cluster, vault, patroni = _cluster(folder), Vault(programs, folder), Patroni(account, folder)
        for part in (cluster, vault, patroni):
            stack.callback(part.stop)
        cluster.start()
        for one in (vault, patroni):
            one.start(cluster.urls)
            if not one.write_and_read_back("start"):
                raise ScenarioFailed(f"{one.name} failed the initial test, which writes a value and reads it back")
        scenario(cluster, vault, patroni)


def _cluster(folder: Path) -> Cluster:
    server = os.environ["COMPAT_SERVER"]
    if os.environ["COMPAT_TARGET"] == "official":
        return Cluster(server, folder)
    pyetcd = list(takewhile(lambda word: not word.startswith("--"), split_command(server)))
    return MigratingCluster(shlex.quote(str(Path(os.environ["COMPAT_TOOLS"]) / "etcd")), folder, pyetcd)


def _keep_logs(folder: Path) -> None:
    if wanted := os.environ.get("COMPAT_LOGS"):
        target = Path(wanted) / os.environ["COMPAT_TARGET"] / folder.name
        target.mkdir(parents=True, exist_ok=True)
        for log in (*folder.glob("*.log"), *folder.glob("migration/*.log")):
            shutil.copy(log, target)


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stop the servers that left the process group
    programs, status = Path(sys.argv[1]), 0
    with unprivileged_account(programs) as account:
        for scenario in (replace_and_kill_leader, move_clients_and_cut_over):
            try:
                run(scenario, programs, account)
            except ScenarioFailed as failure:
                print(failure, file=sys.stderr)
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
