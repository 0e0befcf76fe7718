"""An impossible revision of the untouched store fails, although the cases shift all revisions."""

import pytest
from pyetcd.conformance.cli import main

from pyetcd.testing import Etcd
from tests.conformance.tampering_proxy import Bug, tampering_proxy

RUN = ["run", "--kubernetes", "--only=kubernetes/create"]


def empty_store_at(revision):
    def change(response, _):
        if response.header.revision == 1:
            response.header.revision = revision

    return Bug("KV.Range", response=change)


@pytest.mark.parametrize("command", [RUN, ["stress", "--kubernetes"]], ids=["run", "stress"])
def test_empty_store_at_revision_zero_fails_twice_because_nothing_is_written(command, capsys):
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[empty_store_at(0)]) as url:
        assert [main([*command, f"--endpoint={url}"]) for _ in range(2)] == [1, 1]
    assert capsys.readouterr().err.count("Kubernetes 1.37: the API server cannot start") == 2


def test_first_write_without_a_new_revision_fails(capsys):
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[empty_store_at(2)]) as url:
        assert main([*RUN, f"--endpoint={url}"]) == 1
    assert "two writes took the store from revision 2 to 3" in capsys.readouterr().err


def test_baseline_accepts_revision_zero_but_the_verdict_still_names_it(tmp_path, capsys):
    for option, status in (("--write-baseline", 1), ("--baseline", 0)):
        with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[empty_store_at(0)]) as url:
            assert main([*RUN, f"--endpoint={url}", f"{option}={tmp_path}/baseline"]) == status
    assert "cannot start on an empty store (start/revision, accepted by the baseline)" in capsys.readouterr().err
