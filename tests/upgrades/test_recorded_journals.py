"""Migration state files of earlier versions are readable: during replication, after cutover and after rollback.

``recorded/journals`` has the migrate/state.json of each version. A version that changes the format adds its own.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from pyetcd.migrate.runner.status import recorded_status
from pyetcd.migrate.state.state_file import StateFile

from tests.upgrades.record import RECORDED

STATES = {"following": "following", "reversing": "reversing", "rolled_back": "following"}
JOURNALS = sorted((RECORDED / "journals").glob("*/*.json"))


@pytest.mark.parametrize("recorded", JOURNALS, ids=lambda path: f"{path.parent.name}-{path.stem}")
def test_migration_state_file_from_an_earlier_version_can_be_updated_without_losing_fields(
    recorded: Path, tmp_path: Path
) -> None:
    (tmp_path / "migrate").mkdir()
    shutil.copy(recorded, tmp_path / "migrate" / "state.json")
    told = json.loads(recorded.read_text())
    assert recorded_status(tmp_path) == {"running": False, **told}
    journal = StateFile(tmp_path)
    assert journal.state.value == STATES[recorded.stem]
    journal.save(endpoint="127.0.0.1:2379")
    assert StateFile(tmp_path).as_dict() == {**told, "endpoint": "127.0.0.1:2379"}


def test_sample_state_files_exist_for_each_version_that_changed_the_file_format() -> None:
    assert {path.parent.name for path in JOURNALS} == {"0b724d7", "52f3cd6"}
