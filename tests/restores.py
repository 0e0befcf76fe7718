"""Restore servers of any release in place, with a revision bump."""

import shutil
import subprocess

from pyetcd.server.datadir.state_at_revision import save_past_state, snapshot_state

IDENTITY_FLAGS = ("--name=", "--initial-cluster=", "--initial-advertise-peer-urls=")


def bump_snapshot(snapshot, bump):
    """Raise the revision of a snapshot file, as ``backup restore`` does. Old restore tools have no option for that."""
    state, bumped = snapshot_state(snapshot), snapshot.with_suffix(".bumped")
    state.bump = bump
    save_past_state(state, bumped)
    bumped.replace(snapshot)


def restore_in_place(server, snapshot, tool, *flags):
    """Kill a server, and replace its data directory. The cluster keeps its ID."""
    server.kill()
    shutil.rmtree(server.data_dir)
    identity = [each for each in server.arguments() if each.startswith(IDENTITY_FLAGS)]
    command = [*tool, "snapshot", "restore", snapshot, f"--data-dir={server.data_dir}", *identity, *flags]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
