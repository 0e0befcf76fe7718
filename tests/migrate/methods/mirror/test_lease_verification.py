"""Replication lag alone does not fail the comparison of a mirror's leases."""

from unittest.mock import Mock

import pytest
from pyetcd.migrate.compare.named_items import lasting_differences
from pyetcd.migrate.methods.mirror import verification


@pytest.mark.parametrize(("deleted_at", "extra"), [(9, []), (99, [7])])
def test_ended_lease_is_a_difference_only_if_it_outlasts_the_lag(tmp_path, monkeypatch, deleted_at, extra):
    def replicate(_):
        member.revision += 1

    member = Mock(revision=1, leases=lambda: {7: 60} if member.revision < deleted_at else {})
    leases = Mock(member=member, source=Mock(is_kine=False, revision=lambda: 9), refresh=dict, source_ids=list)
    monkeypatch.setattr(verification, "time", Mock(sleep=replicate, monotonic=float))
    runner = verification.Verification(Mock(state_dir=tmp_path), leases, Mock(), Mock())
    assert lasting_differences(runner._read_lease_ids)["extra"] == extra
