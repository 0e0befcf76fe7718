"""Each rule accepts a correct history, and rejects the same history with a wrong ending."""

from __future__ import annotations

import pytest

from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.checker import Rule, check


def read(revision, at=0.0, lease=0, **values):
    return h.Read({key: h.Item(value, lease) for key, value in values.items()}, revision, at)


def watch(*events):
    return h.Watch(0, [h.WatchEvent(revision, "k", value) for revision, value in events])


def live(*records):
    return h.ClientHistory("/live/", [*WRITTEN, *records])


WRITTEN = [read(1), h.Write({"k": "a"}, 2), h.Write({"k": "b"}, 3)]
RENUMBERED = [*WRITTEN, h.Switch(exact=False)]
IN_DOUBT = [*WRITTEN, h.Write({"k": "c"}, None)]
LEASED = [h.Renewal(7, 10), h.Write({"k": "a"}, 2, lease=7)]
REVOKED = [*LEASED, h.LeaseEnd(7)]
ALL_EVENTS, COMPACTED = watch((2, "a"), (3, "b")), h.Watch(0, None)
OTHER_METADATA = h.Read({"k": h.Item("b", mod_revision=9)}, 9)

# For each mistake: the beginning of the history, a correct ending, and a wrong ending.
MISTAKES = {
    Rule.DURABILITY: {
        "lost put": (RENUMBERED, [read(3, k="b")], [read(3)]),
        "stale read": (RENUMBERED, [read(3, k="b")], [read(3, k="a")]),
        "stale read of a live client": (RENUMBERED, [live(read(3, k="b"))], [live(read(3, k="a"))]),
        "lost deletion": ([*WRITTEN, h.Write({"k": None}, 4)], [read(4)], [read(4, k="b")]),
        "invented value": (IN_DOUBT, [read(3, k="b"), read(4, k="c")], [read(4, k="x")]),
        "write in doubt seen and then lost": ([*IN_DOUBT, read(4, k="c")], [read(4, k="c")], [read(4, k="b")]),
        "key detached from its lease": (LEASED, [read(2, lease=7, k="a")], [read(2, k="a")]),
        "expired key returns": ([*LEASED, read(3, at=11)], [read(3, at=12)], [read(4, at=12, lease=7, k="a")]),
    },
    Rule.REVISION: {
        "lower revision": (RENUMBERED, [h.ClientRestart(), read(2, k="b")], [read(2, k="b")]),
        "outdated mirror": ([], [h.MirrorRead(7, rolled_back_at=5)], [h.MirrorRead(5, rolled_back_at=5)]),
        "reused revision": (RENUMBERED, [h.Write({"k": "c"}, 4)], [h.Write({"k": "c"}, 3)]),
    },
    Rule.WATCH: {
        "skipped event": (RENUMBERED, [ALL_EVENTS], [watch((3, "b"))]),
        "silent watch": (RENUMBERED, [COMPACTED], [watch()]),
        "repeated event": (RENUMBERED, [ALL_EVENTS], [watch((2, "a"), (3, "b"), (4, "b"))]),
        "falling event revisions": (RENUMBERED, [ALL_EVENTS], [watch((3, "a"), (2, "b"))]),
        "skipped revocation": ([read(1), *REVOKED], [watch((2, "a"), (3, None))], [watch((2, "a"))]),
    },
    Rule.COMPARE_AND_SWAP: {
        "outdated revision matches": (
            RENUMBERED,
            [h.Comparison("k", "a", 2, succeeded=False), h.Comparison("k", "b", 3, succeeded=True)],
            [h.Comparison("k", "a", 2, succeeded=True)],
        ),
    },
    Rule.LEASE: {
        "key expires early": (LEASED, [read(3, at=10)], [read(3, at=8)]),
        "renewal is ignored": (LEASED, [read(3, at=12)], [h.Renewal(7, 10, 5, 5), read(3, at=12)]),
        "lease expires early": (LEASED, [h.Renewal(7, 0, 5, 10)], [h.Renewal(7, 0, 5, 6)]),
        "renewal is lost": (LEASED, [h.RemainingTtl(7, 6, 3)], [h.RemainingTtl(7, 4, 3)]),
        "changed TTL": (LEASED, [h.Renewal(7, 10)], [h.Renewal(7, 60)]),
        "key outlives its lease": (REVOKED, [read(3)], [read(3, lease=7, k="a")]),
        "revoked lease returns": (REVOKED, [h.Renewal(7, 0)], [h.Renewal(7, 10)]),
    },
    Rule.LOCK: {
        "second holder": (
            [h.Acquisition("a", 1), h.Acquisition("a", 1), h.Acquisition("b", 3)],
            [h.LeaseEnd(1), h.Acquisition("a", 2)],
            [h.Acquisition("a", 2)],
        ),
    },
    Rule.ONE_PRIMARY: {
        "two primaries": ([], [h.WriteProbe("new", ["new"])], [h.WriteProbe("new", ["old", "new"])]),
        "no primary": ([], [h.WriteProbe("old", ["old"])], [h.WriteProbe("old", [])]),
    },
    Rule.OWNERSHIP: {
        "deleted user": ([h.Unowned("users", ["app"])], [h.Unowned("users", ["app"])], [h.Unowned("users", [])]),
    },
    Rule.REPLACED: {
        "unsaved value": ([h.ForeignValues([("k", "x")])], [h.SavedValues([("k", "x")])], [h.SavedValues([])]),
        "own write saved as foreign": (WRITTEN, [h.SavedValues([])], [h.SavedValues([("k", "a")])]),
    },
    Rule.LOCKSTEP: {
        "loss without a fault": ([], [h.HealthyPeriod(False, False)], [h.HealthyPeriod(True, False)]),
        "needless renumbering": ([], [h.Switch(True, must_be_exact=True)], [h.Switch(False, must_be_exact=True)]),
    },
    Rule.HOLD: {
        "still held": ([], [h.Route("old", "old")], [h.Route("old", None)]),
        "failed call": ([], [h.HeldRequests([])], [h.HeldRequests(["permission denied"])]),
    },
    Rule.UNANSWERED: {
        "no refusal": ([], [h.UnansweredWrites("cutover", True)], [h.UnansweredWrites("cutover", False)]),
    },
    Rule.LEFT_BEHIND: {
        "no refusal": ([], [h.UnfencedClient("cutover", refused=True)], [h.UnfencedClient("cutover", refused=False)]),
    },
    Rule.EXACTNESS: {
        "needless conflict": (
            [],
            [h.Switch(exact=False), live(h.Conflict("k"))],
            [h.Switch(exact=True), live(h.Conflict("k"))],
        ),
        "needless compaction": ([*WRITTEN, h.Switch(exact=True)], [h.Compaction(3), COMPACTED], [COMPACTED]),
        "changed metadata": (
            [*WRITTEN, read(3, k="b")],
            [h.Switch(exact=False), OTHER_METADATA],
            [h.Switch(exact=True), OTHER_METADATA],
        ),
    },
}


@pytest.mark.parametrize(("rule", "mistake"), [(rule, mistake) for rule in Rule for mistake in MISTAKES[rule]])
def test_wrong_ending_violates_only_its_rule_and_correct_ending_passes(rule, mistake):
    beginning, correct, wrong = MISTAKES[rule][mistake]
    assert check(beginning + correct) == []
    assert [(each.rule, each.record) for each in check(beginning + wrong)] == [(rule, len(beginning + wrong) - 1)]


def test_watch_may_include_or_omit_a_write_with_an_unknown_outcome():
    assert check([*IN_DOUBT, ALL_EVENTS]) == check([*IN_DOUBT, watch((2, "a"), (3, "b"), (4, "c"))]) == []
