"""``--compat-release`` differs from 3.7.1 exactly as the official release does, on the cases of releases.py."""

from __future__ import annotations

import shlex

import pytest

from tests.compat.releases import RECORDED, differences
from tests.servers import our_command


@pytest.mark.parametrize("release", ["3.5", "3.6"])
@pytest.mark.all  # earlier releases
def test_a_release_differs_as_the_official_one_does(release: str) -> None:
    ours = differences(shlex.join([*our_command(), f"--compat-release={release}"]))
    assert ours == (RECORDED / f"release-{release}.txt").read_text()
