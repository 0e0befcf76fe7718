"""Record the state of a move by this checkout, together with the data directories of both clusters.

Usage: python -m tests.upgrades.record_moves NAME
"""

import sys
import tarfile
import tempfile
from pathlib import Path

from tests.migrate.move.move_process import Move
from tests.migrate.workload import Client
from tests.upgrades.migration_scenarios import export_servers
from tests.upgrades.record_migrations import MIGRATIONS, _add

MOVES = {"reversing": ("verify", "cutover"), "rolled-back": ("verify", "cutover", "rollback")}


def record(path):
    with tempfile.TemporaryDirectory() as name, tarfile.open(path, "w:xz") as archive:
        for phase, commands in MOVES.items():
            folder = Path(name, phase)
            source, target = export_servers(folder)
            with source, target:
                client = Client(source.endpoint)
                client.put(b"key", b"old", client.grant(3600, 7))
                with Move(source, target, folder / "move") as move:
                    for each in commands:
                        move.send(each)
                    move.kill()
            for file in (*folder.glob("*/data/**/*"), *move.state.rglob("*")):
                if file.is_file():
                    _add(archive, file.relative_to(name), file, {})


if __name__ == "__main__":
    record(MIGRATIONS / f"{sys.argv[1]}.tar.xz")
