"""Record the state of a move in every phase, together with the data directories of both clusters.

Usage: python -m tests.upgrades.record_moves COMMIT [PHASE ...]
"""

import sys
import tarfile
import tempfile
from contextlib import suppress
from pathlib import Path

from pyetcd.migrate.runner.control_socket import RequestInterrupted, send_command
from pyetcd.migrate.state.state_file import StateFile

from tests.migrate.methods.move.move_process import Move
from tests.migrate.workload import Client
from tests.upgrades.migration_scenarios import crashing, export_servers, put_many
from tests.upgrades.record_migrations import MIGRATIONS, _add
from tests.upgrades.versions import installed

MOVES = {
    "seeded-waiting": ("copying", ""),
    "seeded-following": ("following", "verify"),
    "seeded-reversing": ("reversing", "verify cutover"),
    "copying": ("copying", ""),
    "following": ("following", "verify"),
    "cutover-before-commit": ("cutting over", "verify before cutover"),
    "cutover-after-commit": ("reversing", "verify after cutover"),
    "reversing": ("reversing", "verify cutover"),
    "rollback-before-commit": ("reversing", "verify cutover before rollback"),
    "rollback-after-commit": ("following", "verify cutover after rollback"),
    "rolled-back": ("following", "verify cutover rollback"),
    "held": ("reversing", "verify after cutover"),
    "done": ("done", "verify cutover stop"),
}
"""The saved state of each phase, and the commands and crash points that lead to it."""
REQUESTS = {"verify": {}, "cutover": {"max_pause": 60}, "rollback": {"max_pause": 60}, "stop": {"complete": True}}
ROUTING = {"hold_command": "true", "route_command": 'touch "$ROUTED"', "directory": "/"}


def move_of(phase, source, target):
    folder = source.folder.parent
    return Move(source, target, folder / "move", *[f"--seed={folder / 'seed.db'}"] * ("seeded" in phase))


def reach(phase, move):
    folder, client = move.folder.parent, Client(move.source.endpoint)
    client.put(b"key", b"old", client.grant(3600, 7))
    if "seeded" not in phase:
        move.target.start()
    if phase == "copying":
        put_many(client)
        (folder / "write").touch()
        assert move.run_to_end("start").returncode == 9
        return
    move.start()
    if phase in ("seeded-following", "seeded-reversing"):
        move.restore_target()
    for step in MOVES[phase][1].split():
        if step in REQUESTS:
            with suppress(RequestInterrupted):
                routing = ROUTING if (phase, step) == ("held", "cutover") else {}
                send_command(move.state, step, **REQUESTS[step], **routing)
        else:
            (folder / step).touch()
    if phase == "done":
        move.process.wait(60)


def record(command, path, phases):
    with tempfile.TemporaryDirectory() as name, tarfile.open(path, "w:xz") as archive:
        for phase in phases:
            folder = Path(name, phase)
            source, target = export_servers(folder)
            move = move_of(phase, source, target)
            move.command = crashing(command, folder)
            with source:
                try:
                    reach(phase, move)
                finally:
                    move.kill()
                    target.kill()
            assert StateFile(move.state).state.value == MOVES[phase][0]
            for file in (*folder.glob("*/data/**/*"), *move.state.rglob("*"), folder / "seed.db"):
                if file.is_file():
                    _add(archive, file.relative_to(name), file, {})


if __name__ == "__main__":
    record(installed(sys.argv[1]), MIGRATIONS / f"{sys.argv[1]}-move.tar.xz", sys.argv[2:] or MOVES)
