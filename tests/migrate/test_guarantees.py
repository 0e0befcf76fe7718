"""The guarantees of a migration, each with the tests that check it."""

from __future__ import annotations

import re

from tests.upstream_tools import ROOT

PROMISES = {
    "It never follows, writes to or deletes in a cluster that is not its own, whatever address it was "
    "given, and although the cluster ids may be equal.": (
        "test_event_leads_to_expected_state test_wrong_cluster_is_rejected_at_startup_in_every_state "
        "test_export_checks_identity_of_source_and_target"
    ),
    "It never has both sides take writes at once, nor two migrations of one cluster.": (
        "test_event_leads_to_expected_state test_second_cutover_is_rejected_and_names_the_lock_holder "
        "test_copy_of_primary_data_directory_cannot_start_while_original_runs"
    ),
    "It never loses a write that was acknowledged, on whichever side.": (
        "test_event_leads_to_expected_state test_cutover_and_rollback_under_load_lose_no_writes"
    ),
    "It never leaves its fence, its user root or an alarm at a source that takes the writes again.": (
        "test_event_leads_to_expected_state"
    ),
    "It never stays in the middle of a switch: what was interrupted is undone or finished.": (
        "test_event_leads_to_expected_state test_graceful_stop_during_cutover_unfences_source_and_reports_it"
    ),
    "It never keeps writers out for a switch that is known to fail.": (
        "test_nospace_alarm_blocks_cutover_and_rollback"
    ),
    "It never gives up for good because a disk was full for a while.": (
        "test_event_leads_to_expected_state test_migration_recovers_from_full_disk_in_every_state"
    ),
    "It never runs twice on one directory, nor in a directory that is somebody else's.": (
        "test_event_leads_to_expected_state test_commands_cannot_use_directory_of_running_mirror "
        "test_migration_rejects_directory_of_imported_member"
    ),
    "It never replaces the keys of a target that is no copy of the source without `--overwrite`.": (
        "test_export_to_unrelated_cluster_requires_overwrite"
    ),
    "It never lets a mirror start as an ordinary member while another cluster takes the writes.": (
        "test_fenced_mirror_rejects_writes_and_ordinary_start"
    ),
    "It never touches the old cluster again once `stop --complete` is done.": "test_event_leads_to_expected_state",
}


def test_every_promise_names_tests_that_exist() -> None:
    files = (ROOT / "tests").rglob("test_*.py")
    tests = {name for file in files for name in re.findall(r"^def (test_\w+)\(", file.read_text(), re.MULTILINE)}
    for promise, named in PROMISES.items():
        assert named and set(named.split()) <= tests, promise
