"""On the cases of releases.py, ``--compat-release`` differs from 3.7.1 exactly as that etcd version does."""

from __future__ import annotations

import shlex

import pytest

from tests.compat.releases import RECORDED, differences
from tests.servers import command_under_test
from tests.variants import further


@pytest.mark.parametrize("release", ["3.5", further("3.6")])
@pytest.mark.all  # earlier releases
def test_compat_release_flag_reproduces_the_recorded_behavior_of_that_etcd_version(release: str) -> None:
    ours = differences(shlex.join([*command_under_test(), f"--compat-release={release}"]))
    assert ours == (RECORDED / f"release-{release}.txt").read_text()
