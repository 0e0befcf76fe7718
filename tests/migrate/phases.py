"""Bring a migration into each of its phases."""

import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

from pyetcd.migrate.runner.control_socket import send_command
from pyetcd.migrate.state.state_file import StateFile

from tests.migrate.workload import Client, until

PHASES = {
    "planned": "planned",
    "copying": "copying",
    "failed": "failed",
    "following": "following",
    "cutting-over": "cutting over",
    "reversing": "reversing",
    "rolled-back": "following",
    "done": "done",
}
"""The saved state of each phase."""
AFTER_CUTOVER = ("reversing", "rolled-back", "done")


def saved_state(mirror):
    return StateFile(mirror.data_dir).state.value


def value_at(server):
    return next(kv.value for kv in Client(server.endpoint).get_all().kvs if kv.key == b"key")


def expected_value(phase):
    return b"new" if phase in AFTER_CUTOVER else b"old"


def reach(phase, source, mirror):
    """Run ``mirror`` up to ``phase``. A phase that cannot last ends with a killed process."""
    client = Client(source.endpoint)
    client.put(b"key", b"old", client.grant(3600, 7))
    if phase == "planned":
        StateFile(mirror.data_dir).save()
    elif phase in ("copying", "failed"):
        _interrupt_copy(mirror, fails=phase == "failed")
    else:
        mirror.start()
        assert send_command(mirror.data_dir, "verify")["passed"]
    if phase == "cutting-over":
        with ThreadPoolExecutor() as pool:
            pool.submit(_cut_over, mirror, fence="command", command="kill -9 $PPID", undo="true")
        mirror.kill()
    if phase in AFTER_CUTOVER:
        _cut_over(mirror)
        Client(mirror.endpoint).put(b"key", b"new", 7)
    if phase == "rolled-back":
        send_command(mirror.data_dir, "rollback", max_pause=60)
    if phase == "done":
        send_command(mirror.data_dir, "stop", complete=True)
    assert saved_state(mirror) == PHASES[phase]


def _cut_over(mirror, **options):
    send_command(mirror.data_dir, "cutover", max_pause=60, max_lag_seconds=60, **options)


def _interrupt_copy(mirror, fails):
    download = mirror.data_dir / "migrate" / "base.part"
    with subprocess.Popen([*mirror.arguments(), "--max-rate=1"], stderr=subprocess.DEVNULL) as slow:
        has_begun = until(download.exists)
        slow.kill()
    assert has_begun
    if fails:
        download.unlink()
        download.mkdir()
        assert subprocess.run(mirror.arguments(), capture_output=True, timeout=120).returncode == 1
        shutil.rmtree(download)
