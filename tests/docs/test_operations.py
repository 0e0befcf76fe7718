"""What docs/guides/clustering.md tells an operator to type does what the page says."""

from __future__ import annotations

import re
import subprocess
from collections import defaultdict
from pathlib import Path

from pyetcd.launch.ports import free_port
from pyetcd.operations.config.initial_cluster import bootstrap_ids, parse_initial_cluster
from pyetcd.server.bootstrap import identity
from pyetcd.storage.wal_reader import read_wal
from tests.docs.test_start import PATH, SERVER, STARTED, TIMEOUT, own_ports
from tests.pages import DOCS, blocks
from tests.peers import need

PAGE = "guides/clustering.md"
ADDRESS = re.compile(r"(?:127\.0\.0\.1|10\.0\.0\.\d+):\d+")


def run(script: str, folder: Path) -> str:
    around = {"PATH": PATH, "ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"}
    command = ["timeout", str(TIMEOUT), "bash", "-eu", "-c", f"trap 'kill $(jobs -p); wait' EXIT\n{script}"]
    done = subprocess.run(command, cwd=folder, env=around, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_a_server_that_began_with_its_defaults_grows(tmp_path: Path) -> None:
    """Every address of the page is a port of this machine.  At the first peer URL, etcd's own, nobody answers."""
    need("etcdctl")
    places: dict[str, str] = defaultdict(lambda: f"127.0.0.1:{free_port()}")
    text = ADDRESS.sub(lambda found: places[found[0]], "".join(blocks(PAGE, "sh")).replace("\\\n", ""))
    client = f"http://{places['127.0.0.1:2379']}"
    first = f"pyetcd --data-dir here.etcd {' '.join(own_ports(client))} &\netcdctl put greeting hello\n"
    last = f"etcdctl --endpoints={places['10.0.0.4:2379']} get greeting --print-value-only\netcdctl member list\n"
    script = SERVER.sub(
        STARTED, re.sub(r"\betcdctl (?!--endpoints)", f"etcdctl --endpoints={client} ", first + text + last)
    )
    said = run(script, tmp_path).splitlines()
    assert said[-3] == "hello"
    assert all(", started, " in member and member.endswith(", false") for member in said[-2:])


def test_a_restored_cluster_is_not_taken_for_the_old_one(tmp_path: Path) -> None:
    need("etcdctl")
    (restore,) = re.findall(r"^pyetcd snapshot restore (?:.*\\\n)+.*$", (DOCS / PAGE).read_text(), re.MULTILINE)
    client = f"http://127.0.0.1:{free_port()}"
    server = SERVER.sub(STARTED, f"pyetcd --data-dir old.etcd {' '.join(own_ports(client))} &")
    run(f"{server}\netcdctl --endpoints={client} snapshot save snapshot.db\n{restore}", tmp_path)
    members = re.search(r"--initial-cluster (\S+)", restore)
    assert members is not None
    ids, cluster = bootstrap_ids(parse_initial_cluster(members[1]), "etcd-cluster")
    new_id, new_cluster = identity(read_wal(str(tmp_path / "a.etcd/member/wal")))
    assert new_id not in ids.values() and new_cluster != cluster
