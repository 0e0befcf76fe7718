"""The data directory and the ports that ``migrate start`` chooses, and how later commands find the migration."""

from __future__ import annotations

import argparse
import os
import socket
from pathlib import Path
from typing import Any

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.state.state_file import StateFile

from pyetcd.cli.migrate import choose_ports_and_data_dir
from pyetcd.cli.migrate.config import quiet_member_config
from pyetcd.cli.migrate.find_migration import command_for, find_migration
from pyetcd.launch.ports import free_port
from pyetcd.storage.data_directory import lock_directory

SOURCE = "http://192.0.2.1:2379"  # These tests never connect to the source.


@pytest.fixture(autouse=True)
def _empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in [name for name in os.environ if name.startswith("ETCD_")]:
        monkeypatch.delenv(name)


@pytest.fixture
def taken(monkeypatch: pytest.MonkeyPatch) -> set[int]:
    """Return the set of ports that count as being in use."""
    ports: set[int] = set()
    monkeypatch.setattr(choose_ports_and_data_dir, "_is_free", lambda port: port not in ports)
    return ports


def choose(
    *flags: str, source: str = SOURCE, data_dir: str = "", once: bool = False
) -> choose_ports_and_data_dir.MemberSettings:
    return choose_ports_and_data_dir.choose_settings(
        argparse.Namespace(source=source, data_dir=data_dir, once=once), flags
    )


def migration(name: str, state: str = "following", **values: Any) -> None:
    StateFile(Path(name)).save(**{"state": state, "source": [SOURCE], "cluster": {"id": "1"}, **values})


@pytest.mark.usefixtures("taken")
class TestDataDirectory:
    def test_migration_chooses_an_unused_name_for_its_data_directory(self) -> None:
        """The migration takes the first unused name and does not create the directory yet."""
        assert choose().data_dir == "migrated.etcd" and not os.listdir()
        Path("migrated.etcd").mkdir()
        Path("migrated.etcd/notes.txt").touch()
        Path("migrated-2.etcd").touch()
        assert choose().data_dir == "migrated-3.etcd"

    def test_unfinished_migration_is_resumed_only_for_the_same_source(self) -> None:
        migration("migrated.etcd", "done")
        migration("migrated-2.etcd")
        assert choose(source="192.0.2.9:2379,192.0.2.1:2379").data_dir == "migrated-2.etcd"
        assert choose(source="192.0.2.9:2379").data_dir == "migrated-3.etcd"

    @pytest.mark.parametrize("source", [SOURCE, "localhost:7", "192.0.2.3:2379"])
    def test_completed_migration_is_found_by_any_address_of_its_source(self, source: str) -> None:
        membership = {"endpoints": ["127.0.0.1:7"], "members": [{"client_urls": ["http://192.0.2.3:2379"]}]}
        migration("migrated.etcd", "done", cutover={}, membership=membership)
        assert choose(source=source).data_dir == "migrated.etcd"
        assert choose(source=source, once=True).data_dir == "migrated-2.etcd"

    def test_unreadable_state_prevents_a_new_mirror_but_not_a_copy_or_a_resumed_mirror(self) -> None:
        migration("migrated.etcd", "done", cutover={})
        Path("migrated.etcd/migrate/state.json").write_text("{")
        with pytest.raises(MigrateError, match="--data-dir"):
            choose()
        assert choose(once=True).data_dir == "migrated-2.etcd"
        migration("migrated-2.etcd")
        assert choose().data_dir == "migrated-2.etcd"

    def test_one_time_copy_does_not_reuse_the_data_directory_of_a_mirror(self) -> None:
        migration("migrated.etcd")
        assert choose(once=True).data_dir == "migrated-2.etcd"
        migration("migrated-2.etcd", "copying", once=True)
        assert choose(once=True).data_dir == "migrated-2.etcd"

    def test_new_migration_reuses_the_directory_of_a_migration_that_never_connected(self) -> None:
        migration("migrated.etcd", "copying", cluster=None)
        assert choose(source="192.0.2.9:2379").data_dir == "migrated.etcd"

    def test_data_directory_can_be_set_by_environment_variable_or_configuration_file(
        self, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setenv("ETCD_DATA_DIR", "from-environment")
        assert choose().data_dir == "from-environment"
        Path("etcd.yaml").write_text("data-dir: from-file\n")
        chosen = choose("--config-file=etcd.yaml")
        assert (chosen.data_dir, chosen.flags) == ("from-file", ["--config-file=etcd.yaml"])


def test_member_uses_ports_2379_and_2380_without_extra_flags_when_those_ports_are_free(taken: set[int]) -> None:
    chosen = choose()
    assert (chosen.ports, chosen.restart_flags) == ({"client": 2379, "peer": 2380}, [])


def test_member_uses_and_advertises_the_next_free_pair_of_ports_if_the_default_port_is_taken(taken: set[int]) -> None:
    taken |= {2379, 4380}
    config = quiet_member_config("data", choose("--name=new").flags)
    assert {str(url) for url in config.listen_client_urls + config.advertise_client_urls} == {"http://127.0.0.1:5379"}
    assert config.listen_peer_urls == config.initial_advertise_peer_urls
    assert config.initial_cluster == "new=http://127.0.0.1:5380"


def test_migration_does_not_choose_the_same_ports_as_a_source_cluster_on_localhost(taken: set[int]) -> None:
    assert choose(source="localhost:2379").ports == {"client": 4379, "peer": 4380}


def test_resumed_migration_keeps_its_ports(taken: set[int]) -> None:
    migration("migrated.etcd", ports={"client": 5379, "peer": 5380})
    taken.add(5379)
    assert choose().ports == {"client": 5379, "peer": 5380}


def test_explicit_peer_listen_url_is_not_overridden_and_is_also_advertised(
    taken: set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ETCD_LISTEN_PEER_URLS", "http://127.0.0.1:2379")
    chosen = choose()
    assert chosen.ports == {"client": 4379}
    assert quiet_member_config("data", chosen.flags).initial_cluster == "default=http://127.0.0.1:2379"


def test_port_is_not_considered_free_while_another_socket_is_bound_to_it_or_listens_on_it() -> None:
    port = free_port()
    with choose_ports_and_data_dir.reserve_ports([port]):
        assert not choose_ports_and_data_dir._is_free(port)
    assert choose_ports_and_data_dir._is_free(port)
    with socket.create_server(("127.0.0.1", port)):
        assert not choose_ports_and_data_dir._is_free(port)


def test_migrate_commands_default_to_the_running_migration_if_several_migrations_exist() -> None:
    with pytest.raises(MigrateError, match="no migration found"):
        find_migration()
    migration("complete", "done")
    migration("first")
    assert find_migration() == Path("first")
    assert command_for("verify", Path("first")) == "pyetcd migrate verify"
    migration("second one")
    with pytest.raises(MigrateError, match=r"several migrations \(first, second one\)"):
        find_migration()
    assert command_for("verify", Path("second one")) == "pyetcd migrate verify --data-dir 'second one'"
    Path("second one/migrate/control").touch()
    lock = lock_directory("second one")
    try:
        assert find_migration() == Path("second one")
    finally:
        os.close(lock)
