"""The rules that decide whether a cluster is the same as before."""

from itertools import permutations

import pytest

from pyetcd.remote_cluster.identity_evidence import (
    ClusterId,
    CurrentRevision,
    Identity,
    KeyDeletion,
    KeyWrite,
    LogPosition,
    NoKeys,
    RaftLog,
    SharedHistory,
    judge_identity,
)

SAME, CHANGED, UNKNOWN = Identity.SAME, Identity.CHANGED, Identity.UNKNOWN
KNOWN = LogPosition(revision=100, raft_index=200)
FOUND, MISSING, COMPACTED = (KeyWrite(b"/a", 12, is_found) for is_found in (True, False, None))
RESTORED = RaftLog(KNOWN, LogPosition(1100, 5))
SITUATIONS = {
    "no evidence": ([], UNKNOWN),
    "only the ID and the revision fit": ([ClusterId(7, 7), CurrentRevision(100, 100)], UNKNOWN),
    "first contact": ([ClusterId(None, 7), CurrentRevision(0, 100), RaftLog(None, KNOWN)], UNKNOWN),
    "another ID": ([ClusterId(7, 8), FOUND], CHANGED),
    "the known ID is 0": ([ClusterId(0, 8), FOUND], CHANGED),
    "lower revision": ([CurrentRevision(100, 99), FOUND], CHANGED),
    "higher revision": ([CurrentRevision(100, 101), FOUND], SAME),
    "every write is compacted": ([COMPACTED, COMPACTED, SharedHistory(None)], UNKNOWN),
    "one write is not compacted": ([COMPACTED, FOUND], SAME),
    "one write is missing": ([FOUND, MISSING, SharedHistory(True)], CHANGED),
    "only the hashes match": ([COMPACTED, SharedHistory(True)], SAME),
    "only the hashes differ": ([FOUND, SharedHistory(False)], CHANGED),
    "the hashes cannot be compared": ([FOUND, SharedHistory(None)], SAME),
    "a deleted key is absent": ([KeyDeletion(b"/a", 20, 0)], UNKNOWN),
    "a deleted key was written again later": ([FOUND, KeyDeletion(b"/a", 20, 21)], SAME),
    "a deleted key was written again in the same transaction": ([FOUND, KeyDeletion(b"/a", 20, 20)], SAME),
    "a deletion was undone": ([FOUND, KeyDeletion(b"/a", 20, 19)], CHANGED),
    "both clusters are empty": ([NoKeys()], SAME),
    "an empty cluster has another history": ([NoKeys(), SharedHistory(False)], CHANGED),
    "a restore has kept the known writes": ([FOUND, SharedHistory(True), RESTORED], CHANGED),
    "a restore has compacted the known writes": ([COMPACTED, RESTORED], CHANGED),
    "the Raft index is hidden": ([FOUND, RaftLog(KNOWN, None)], SAME),
}


@pytest.mark.parametrize(("evidence", "expected"), SITUATIONS.values(), ids=list(SITUATIONS))
def test_evidence_gives_the_same_identity_in_any_order(evidence, expected):
    for order in permutations(evidence):
        identity, reason = judge_identity(order)
        assert (identity, bool(reason)) == (expected, expected is CHANGED)


@pytest.mark.parametrize(
    ("revision", "raft_index", "if_lagging", "if_current"),
    [
        (100, 200, UNKNOWN, UNKNOWN),
        (150, 250, UNKNOWN, UNKNOWN),
        (150, 900, UNKNOWN, UNKNOWN),
        (90, 180, UNKNOWN, CHANGED),
        (100, 199, UNKNOWN, CHANGED),
        (151, 250, CHANGED, CHANGED),
        (101, 5, CHANGED, CHANGED),
    ],
)
def test_revision_that_outruns_the_raft_log_shows_a_restore(revision, raft_index, if_lagging, if_current):
    found = LogPosition(revision, raft_index)
    assert judge_identity([RaftLog(KNOWN, found)]).identity is if_lagging
    assert judge_identity([RaftLog(KNOWN, found, may_lag=False)]).identity is if_current


def test_first_contradiction_gives_the_reason_and_ends_the_iteration():
    evidence = iter([FOUND, KeyWrite(b"/\xff", 12, False), RESTORED])
    assert r"The key /\xff changed at revision 12" in judge_identity(evidence).reason
    assert list(evidence) == [RESTORED]
