"""With a large data set, the hashes are compared after the cutover. The tests replace the clusters with mocks."""

from argparse import Namespace
from unittest.mock import Mock

import pytest
from pyetcd.migrate.methods.mirror import switch

from pyetcd.cli.migrate import control_commands


@pytest.fixture
def run_cutover(monkeypatch, tmp_path, capsys):
    def run(*, equal):
        replication = Mock()
        monkeypatch.setattr(switch, "compare_hashes", lambda source, member, at: {"equal": equal, "revision": at})
        report = {"revision": 7, "hash": {"equal": True, "revision": 5, "taken": "before the fence"}}
        switch.ToMember(replication).complete_report(report)
        monkeypatch.setattr(control_commands, "_send_switch", lambda *args, **options: report)
        monkeypatch.setattr(control_commands, "recorded_status", lambda data_dir: {"state": "reversing"})
        options = dict.fromkeys([*control_commands.CUTOVER_OPTIONS, "force", "dry_run", "check", "json"])
        assert control_commands._cutover(Namespace(**options), tmp_path) == 0
        return capsys.readouterr().out, replication.log

    return run


def test_migration_logs_an_error_and_warns_if_the_cluster_hashes_differ_after_the_cutover(run_cutover):
    printed, log = run_cutover(equal=False)
    assert "different hashes at revision 7" in printed
    assert "stop --complete" not in printed
    log.error.assert_called_once()


def test_no_warning_is_printed_if_both_clusters_have_the_same_hash_after_the_cutover(run_cutover):
    printed, log = run_cutover(equal=True)
    assert "Warnings" not in printed
    assert "stop --complete" in printed
    log.error.assert_not_called()
