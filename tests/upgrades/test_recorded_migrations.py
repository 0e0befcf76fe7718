"""A migration that an earlier version began can be finished from every phase."""

import pytest
from pyetcd.migrate.state_file import StateFile
from pyetcd.migrate.states import StateRecord

from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.migrate.phases import PHASES, expected_value, saved_state, value_at
from tests.migrate.workload import Client
from tests.servers import Server, command_under_test
from tests.upgrades.record_migrations import MIGRATIONS, extract


@pytest.mark.all
@pytest.mark.parametrize("phase", PHASES)
@pytest.mark.parametrize("version", ["9cf9ee7"])
def test_migration_of_an_earlier_version_resumes_and_completes(version, phase, tmp_path):
    extract(MIGRATIONS / f"{version}.tar.xz", phase, tmp_path)
    source = upstream_server(tmp_path / "source", "--heartbeat-interval=10", "--election-timeout=100")
    mirror = Mirror([source.endpoint], tmp_path / "mirror")
    assert saved_state(mirror) == PHASES[phase]
    assert StateFile(mirror.data_dir).as_dict().keys() <= StateRecord.__annotations__.keys()
    if phase != "done":
        with source, mirror:
            if phase == "reversing":
                assert run_subcommand("rollback", mirror.data_dir)["lockstep"]
            assert run_subcommand("verify", mirror.data_dir)["passed"]
            run_subcommand("cutover", mirror.data_dir)
            run_subcommand("stop", mirror.data_dir, "--complete")
    with Server(command_under_test(), mirror.folder) as server:
        assert value_at(server) == expected_value(phase)
        assert Client(server.endpoint).time_to_live(7).keys == [b"key"]
