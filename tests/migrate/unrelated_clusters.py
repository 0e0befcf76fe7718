"""Clusters that are unrelated to a migration, and that the migration must never modify."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.migrate.cluster_contents import Bystander, write_sample_data
from tests.migrate.workload import Client
from tests.servers import Server, command_under_test, free_ports


class Bystanders:
    """Two unrelated clusters. ``twin`` has the default cluster and member IDs, which the source also has."""

    def __init__(self, folder: Path) -> None:
        self.twin = Server(command_under_test(), folder / "twin")
        self.other = Server(command_under_test(), folder / "other", ["--initial-cluster-token=other"])
        self.nobody = f"127.0.0.1:{next(free_ports)}"
        for server in (self.twin, self.other):
            server.start()
            write_sample_data(Client(server.endpoint), server.folder.name, keys=200)
        self._bystanders = [Bystander(server.endpoint) for server in (self.twin, self.other)]

    def check(self) -> None:
        """Check that the keys, revisions, leases, users, roles and alarms are unchanged."""
        for each in self._bystanders:
            each.check()

    def close(self) -> None:
        self.twin.kill()
        self.other.kill()


def start_diverged_copy(copy: Server, member: Server, keys: int) -> Bystander:
    """Start a server on a copy of the member's data and modify it, as someone might do for a staging cluster."""
    member.kill()
    shutil.copytree(member.data_dir, copy.data_dir)
    copy.start()
    member.start()
    write_sample_data(Client(copy.endpoint), "copy", keys=keys)
    return Bystander(copy.endpoint)
