"""Record data directories as earlier versions leave them: ``python -m tests.upgrades.record [COMMIT …]``.

Each version writes its own, and is killed with entries in its log that its state may not have.  What they all answer is
recorded from official etcd, after the same calls.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.clusters.cluster import Cluster
from tests.servers import OFFICIAL, Server
from tests.upgrades import contents
from tests.upgrades.versions import installed

RECORDED = Path(__file__).with_name("recorded")
ANSWERS = RECORDED / "answers.json"
LANDED = ("8640cb0", "23369e8", "0e9b803", "ed6ae40", "64d4dd2", "afc8b6a", "4289078", "0b724d7", "6d66bbd")
"""The versions that anyone could have had, and those between two larger pieces of work."""
AMONG_OTHERS = LANDED[LANDED.index("4289078") :]
"""Those of them that have clusters; the directory of one of three members is recorded, too."""


def main() -> None:
    RECORDED.mkdir(exist_ok=True)
    told = record(OFFICIAL)
    ANSWERS.write_text(json.dumps(told, indent=1) + "\n")
    for version in sys.argv[1:] or LANDED:
        archive = RECORDED / f"{version}.tar.xz"
        assert record(installed(version), archive) == told, f"{version} answers otherwise"
        if version in AMONG_OTHERS:
            record_one_of_three(installed(version, engine=True), RECORDED / f"{version}-member.tar.xz")
        print(f"{version}: {archive.stat().st_size} bytes", flush=True)


def record(command: Sequence[str], archive: Path | None = None) -> list[dict[str, Any]]:
    """What a server answers about its new directory, which is then packed."""
    with tempfile.TemporaryDirectory(prefix="recorded-") as folder:
        server = Server(command, Path(folder))
        with server:
            contents.write_first(server.endpoint)
            server.restart()
            contents.write_last(server.endpoint)
            answers = contents.answers(server.endpoint)
        if archive:
            _pack(server.data_dir, archive)
    return answers


def record_one_of_three(command: tuple[str, ...], archive: Path) -> None:
    """The same calls; all members are killed when this one has everything."""
    with tempfile.TemporaryDirectory(prefix="recorded-") as folder:
        cluster = Cluster("ppp", Path(folder))
        for member in cluster.members.values():
            member.command = command
        with cluster:
            endpoint = cluster.members["a"].endpoint
            contents.write_first(endpoint)
            contents.write_last(endpoint)
            contents.answers(endpoint)
        _pack(cluster.members["a"].data_dir, archive)


def _pack(data: Path, archive: Path) -> None:
    """Logs are mostly holes, which GNU tar leaves out; RocksDB's own notes tell of the machine."""
    sparse = ("--sparse", "--hole-detection=raw")
    alike = ("--owner=0", "--group=0", "--sort=name", "--exclude=LOG", "--exclude=LOG.old.*")
    subprocess.run(
        ["tar", "--create", "--xz", *sparse, *alike, f"--file={archive}", f"--directory={data}", "."], check=True
    )


if __name__ == "__main__":
    main()
