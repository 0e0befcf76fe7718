"""``pyetcd.testing`` imports each part on first use."""

import subprocess
import sys

import pytest

import pyetcd.testing


def test_every_public_name_is_listed_and_importable():
    assert [getattr(pyetcd.testing, name).__name__ for name in pyetcd.testing.__all__] == pyetcd.testing.__all__
    assert set(pyetcd.testing.__all__) <= set(dir(pyetcd.testing))
    assert not hasattr(pyetcd.testing, "Missing")


@pytest.mark.parametrize(
    ("name", "unneeded"),
    [("EtcdProcess", {"pyetcd.server", "cryptography"}), ("Etcd", {"pyetcd.testing.kubernetes", "cryptography"})],
)
def test_server_class_does_not_import_what_only_others_need(name, unneeded):
    code = f"import sys; from pyetcd.testing import {name}; print(*sys.modules)"
    assert unneeded.isdisjoint(subprocess.check_output([sys.executable, "-c", code], text=True).split())


def test_threads_can_use_all_names_for_the_first_time_at_once():
    code = """
from concurrent.futures import ThreadPoolExecutor
from pyetcd import testing
list(ThreadPoolExecutor(len(testing.__all__)).map(lambda name: getattr(testing, name), testing.__all__))
"""
    subprocess.run([sys.executable, "-c", code], check=True)
