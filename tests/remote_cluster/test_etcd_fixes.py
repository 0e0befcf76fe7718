"""The table of etcd's fixes."""

import pytest

from pyetcd.remote_cluster.versions import MEMBER_RECORDS, NESTED_QUOTA, RENEWAL_PERMISSIONS


@pytest.mark.parametrize(
    ("fix", "affected", "unaffected"),
    [
        (MEMBER_RECORDS, "3.5.1 3.5.19", "3.4.16 3.5.0 3.5.20 3.6.0"),
        (RENEWAL_PERMISSIONS, "3.3.27 3.4.41 3.5.0 3.5.27 3.6.8 unknown", "3.4.42 3.5.28 3.6.9 3.7.0-rc.0"),
        (NESTED_QUOTA, "3.4.44 3.5.32 3.6.13 3.7.0", "3.5.33 3.6.14 3.7.1 3.8.0"),
    ],
)
def test_each_minor_version_has_a_fix_from_its_own_patch_release(fix, affected, unaffected):
    assert [each for each in f"{affected} {unaffected}".split() if fix.is_in(each)] == unaffected.split()


def test_minor_version_that_never_got_a_fix_is_referred_to_the_next_one():
    assert NESTED_QUOTA.describe("3.4.16").endswith("(fixed in 3.5.33)")
