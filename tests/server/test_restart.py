"""The space that the ``pyetcd`` command waits for before it restarts."""

from types import SimpleNamespace
from unittest.mock import Mock

from pyetcd.server.process import restart


def test_each_restart_that_soon_fills_the_disk_again_waits_for_more_space(monkeypatch):
    needed, config = [], Mock(data_dir="a:b")
    clock = SimpleNamespace(now=0.0, sleep=lambda _: None, monotonic=lambda: clock.now)
    monkeypatch.setattr(restart, "time", clock)
    monkeypatch.setattr(restart, "has_space_to_start", lambda *_: True)
    monkeypatch.setenv(restart.VARIABLE, "")
    for uptime in (1, 1, 1, 1, 1, 3600):
        restarter = restart.Restarter(lambda: None)
        restarter.resume(config, Mock())
        clock.now += uptime
        restarter.restart(config, Mock(), OSError("No space left on device"))
        needed.append(int(restart.os.environ[restart.VARIABLE].split(":")[1]) >> 20)
    assert needed == [0, 16, 48, 112, 128, 0]
