"""The log returns either the exact set of foreign keys or nothing."""

from pyetcd.migrate.engine.foreign_key_log import FILE_NAME, ForeignKeyLog


def test_changing_set_is_restored_and_its_file_stays_small(tmp_path):
    log = ForeignKeyLog(tmp_path)
    for revision in range(1, 100):
        log.save(revision, keys := {b"%d" % (revision // 2 + n) for n in range(5)})
        assert ForeignKeyLog(tmp_path).load(revision) == keys
    assert (tmp_path / FILE_NAME).stat().st_size < 200


def test_truncated_file_restores_only_its_complete_revisions(tmp_path):
    (tmp_path / FILE_NAME).write_text('[2, ["61", "62"]]\n[4, ["61"]]\n[5, ["6')
    assert [ForeignKeyLog(tmp_path).load(each) for each in range(2, 6)] == [{b"a", b"b"}, set(), {b"b"}, set()]
