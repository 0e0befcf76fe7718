"""Runs the multi-step watch scenarios in tests/testdata/watch and compares their recorded output."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.datadriven import Command, run_script
from tests.state.watch.store_with_hub import World

SCRIPTS = sorted((Path(__file__).parents[2] / "testdata" / "watch").glob("*.txt"))


class Story:
    """Runs one script command per line. Each command prints the responses that the client then reads.

    - put KEY VALUE
    - delete KEY [END]
    - compact REV
    - watch KEY [END] [start=] [id=] [prev] [progress]
    - cancel ID
    - ask, which sends a progress request
    - tick, which triggers periodic progress notifications
    - sync, stall and drain
    """

    def __init__(self) -> None:
        self.world = World()

    def run(self, command: Command) -> str:
        words = [word.encode() for word in command.words]
        world = self.world
        match command.name:
            case "put":
                world.put(words[0], words[1] * int(command.options.get("times", 1)))
            case "delete":
                world.delete(*words)
            case "compact":
                world.compact(int(words[0]))
            case "watch":
                self._watch([word for word in words if word not in (b"prev", b"progress")], command)
            case "cancel":
                world.stream.cancel(int(words[0]))
            case "ask":
                world.stream.report_progress()
            case "tick":
                world.stream.send_periodic_progress()
            case "sync":
                world.sync()
            case "stall":
                world.sink.reading = False
            case "drain":
                world.sink.reading, world.sink.pending = True, 0
                world.stream.drained()
            case unknown:
                raise ValueError(unknown)
        world.hub.check()
        return self._heard()

    def _watch(self, range: list[bytes], command: Command) -> None:
        self.world.stream.create(
            range[0],
            range[1] if len(range) > 1 else b"",
            start_revision=int(command.options.get("start", 0)),
            watch_id=int(command.options.get("id", 0)),
            prev_kv="prev" in command.words,
            progress="progress" in command.words,
        )

    def _heard(self) -> str:
        lines = [f"{id}: {text or 'progress'} @{revision}" for id, text, revision in self.world.said()]
        return "\n".join(lines) or f"(revision {self.world.store.revision})"


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_each_watch_scenario_in_testdata_produces_the_output_stored_in_its_file(path: Path, rewrite: bool) -> None:
    run_script(path, Story().run, rewrite=rewrite)
