"""A migration that restarts after a crash waits for the command that releases its held clients."""

import os
from concurrent.futures import ThreadPoolExecutor, wait
from threading import Event
from unittest.mock import Mock

import pytest

from pyetcd.cli.migrate import find_migration
from pyetcd.storage.data_directory import lock_directory


@pytest.mark.parametrize("command", [find_migration.recover_after_exit, find_migration.remove_leftover_fence])
def test_restart_during_the_recovery_gets_the_directory_afterward(tmp_path, monkeypatch, command):
    (tmp_path / "migrate").mkdir()
    began, restarts = Event(), []

    def restart():
        began.set()
        with find_migration.takeover_lock(tmp_path):
            os.close(lock_directory(str(tmp_path)))

    def recover(data_dir):
        descriptor = lock_directory(str(data_dir))
        restarts.append(pool.submit(restart))
        began.wait()
        wait(restarts, 0.1)  # A restart that does not wait fails during this time.
        os.close(descriptor)

    monkeypatch.setattr(find_migration, "StateFile", Mock())
    monkeypatch.setattr(find_migration, "release_clients", recover)
    with ThreadPoolExecutor(1) as pool:
        command(tmp_path)
        assert restarts[0].exception() is None
