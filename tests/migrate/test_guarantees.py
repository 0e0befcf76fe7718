"""The guarantees of a migration, each with the tests that check it."""

from __future__ import annotations

import re

from tests.upstream_tools import ROOT

PROMISES = {
    "A migration never replicates from, writes to or deletes from the wrong cluster, even if the address is wrong "
    "and the cluster IDs are equal.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state "
        "test_wrong_cluster_is_rejected_at_startup_in_every_migration_state "
        "test_export_verifies_the_identity_of_the_source_and_target_clusters"
    ),
    "The source and the new member never accept writes at the same time. Two migrations of one cluster never both "
    "become the primary.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state "
        "test_cutover_of_a_second_migration_fails_with_an_error_that_names_the_lock_holder "
        "test_copy_of_a_migrated_member_refuses_to_start_while_the_original_member_is_running"
    ),
    "A migration never loses a write that either side has acknowledged.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state "
        "test_cutover_and_rollback_under_load_lose_no_writes"
    ),
    "When the source becomes the primary again, the migration removes its fence, root user and alarms.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state"
    ),
    "An interrupted cutover or rollback is always undone or finished.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state "
        "test_cutover_in_progress_is_undone_if_the_migration_process_stops_gracefully"
    ),
    "A migration never blocks writes for a cutover or rollback that is known to fail.": (
        "test_nospace_alarm_blocks_cutover_and_rollback"
    ),
    "A migration recovers from a temporarily full disk.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state "
        "test_migration_recovers_from_a_full_disk_before_and_after_the_cutover"
    ),
    "Only one process uses a data directory, and a migration rejects a directory that contains other data.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state "
        "test_commands_refuse_a_data_directory_that_a_running_migration_has_locked "
        "test_migration_rejects_a_data_directory_that_was_imported_from_etcd"
    ),
    "An export requires `--overwrite` to replace the keys of a target that is not a copy of the source.": (
        "test_export_to_an_unrelated_cluster_requires_the_overwrite_option"
    ),
    "A mirror cannot start as an ordinary member while another cluster is the primary.": (
        "test_migration_replica_rejects_writes_and_cannot_be_started_as_a_normal_server"
    ),
    "The old cluster is never modified after `stop --complete` has finished.": (
        "test_each_event_causes_the_expected_transition_in_each_migration_state"
    ),
}


def test_every_migration_guarantee_cites_tests_that_exist() -> None:
    files = (ROOT / "tests").rglob("test_*.py")
    tests = {name for file in files for name in re.findall(r"^def (test_\w+)\(", file.read_text(), re.MULTILINE)}
    for promise, named in PROMISES.items():
        assert named and set(named.split()) <= tests, promise
