"""The migration state in memory always matches the state file, whichever disk operation fails."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
from pyetcd.migrate.methods.mirror.replication.write_forwarding import WriteForwarder
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import State

from pyetcd.base import durable_files
from pyetcd.base.durable_files import write_atomically
from pyetcd.remote_cluster.client import ClusterClient
from tests.migrate.failing_disk import GuardedDisk
from tests.migrate.workload import until


class Disk(GuardedDisk):
    """Allows ``fails`` write operations, and then fails all later ones."""

    def __init__(self, fails: int) -> None:
        self.left = fails

    def change(self) -> None:
        self.left -= 1
        if self.left < 0:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.mark.parametrize("fails", range(5))
@pytest.mark.parametrize("state", [State.CUTTING_OVER, State.REVERSING])
def test_state_in_memory_matches_state_file_after_disk_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, state: State, fails: int
) -> None:
    """The next start must find the same state and the same fence as the running process."""
    journal = StateFile(tmp_path)
    journal.save(state=state.value, gone="soon")
    with monkeypatch.context() as patched:
        patched.setattr(durable_files, "os", Disk(fails))
        refused = ""
        try:
            journal.enter_state(
                State.REVERSING if state is State.CUTTING_OVER else State.FOLLOWING,
                new=1,
                gone=None,
            )
        except OSError as error:
            refused = str(error)
        assert journal.as_dict() == StateFile(tmp_path).as_dict()
        assert (journal.state is state) == ("new" not in journal.as_dict())
        if journal.state is not State.REVERSING:
            assert (journal.state_dir / "fenced").exists()
        assert not refused or str(journal.state_dir) in refused
    journal.save(more=1)
    assert journal.as_dict() == StateFile(tmp_path).as_dict()
    assert (journal.state_dir / "fenced").exists() is (journal.state is not State.REVERSING)
    assert sorted(path.name for path in journal.state_dir.iterdir() if path.name != "fenced") == ["state.json"]


def test_state_change_takes_effect_if_the_disk_fails_only_after_the_state_file_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The state changes only if the error occurs after the new file was renamed into place."""
    journal = StateFile(tmp_path)
    journal.save(state="cutting over")
    with monkeypatch.context() as patched:
        patched.setattr(durable_files, "os", Disk(1))
        with pytest.raises(OSError, match=r"No space left on device: '.*state\.json'"):
            journal.commit_state(State.REVERSING)
        assert journal.state is State.CUTTING_OVER
        patched.setattr(durable_files, "os", Disk(3))  # only the directory sync fails
        journal.commit_state(State.REVERSING)
    assert journal.state is StateFile(tmp_path).state is State.REVERSING


def test_caller_receives_the_error_if_reading_the_source_cluster_revision_fails_unexpectedly() -> None:
    def fail() -> int:
        raise ValueError("nobody foresaw this")

    answers: list[tuple[int, str]] = []
    WriteForwarder(cast(ClusterClient, SimpleNamespace(revision=fail, has_quorum=True))).request_revision(
        lambda *answer: answers.append(answer)
    )
    assert until(lambda: answers == [(0, "nobody foresaw this")])


def test_full_disk_error_includes_the_file_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(durable_files, "os", Disk(1))
    with pytest.raises(OSError, match=r"No space left on device: '.*verify\.json'"):
        write_atomically(tmp_path / "verify.json", "text")
    assert list(tmp_path.iterdir()) == []
