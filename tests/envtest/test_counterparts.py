"""``--find-duplicates`` on suites with several tests, whose names, order and number can differ between the runs."""

import itertools

import pytest

from tests.envtest.searches import PODS, creates

FAILS = (0, False), (1, False)
NAMINGS = ["same", "numbered", "random", "random prefix", "random namespace"]
_numbers = itertools.count()


def suite(*counts, naming="same"):
    """Each test has its own owner, whose controller creates all objects at once."""

    def run(server):
        for position, count in enumerate(counts):
            unique = next(_numbers)
            name = {"same": "foo", "random namespace": "foo", "numbered": f"o{position}"}.get(naming, f"r{unique}")
            name = ("small", "large")[position] if naming == "named" else name
            prefix = f"{name}-" if naming == "random prefix" else "web-"
            path = f"/api/v1/namespaces/n{unique}/pods" if naming == "random namespace" else PODS
            server.pause = 0.01
            server.create(count, prefix, path, uid=str(unique), name=name)

    return run


@pytest.mark.parametrize("naming", NAMINGS)
@pytest.mark.parametrize("lagged", [(1, 2, 3), (3, 2, 1), (2, 3, 1), (1, 2, 2, 3), (1, 2, 3, 3), (1, 1, 2), (1,)])
def test_correct_controller_is_clean_if_tests_are_shuffled_repeated_or_cut_short(search, naming, lagged):
    result = search(suite(1, 2, 3, naming=naming), suite(*lagged, naming=naming), endings=FAILS)
    assert result.status == 0 and "That is not a finding" in result.output
    assert "Inconclusive" not in result.output and "stale" not in result.output


@pytest.mark.parametrize("naming", NAMINGS)
@pytest.mark.parametrize(
    ("lagged", "created"),
    [
        pytest.param((2, 1, 3), "-2 was created", id="first test"),
        pytest.param((1, 2, 3), "-3 was created", id="second test"),
        pytest.param((3, 2, 1), "-5 was created", id="shuffled"),
    ],
)
def test_duplicate_is_reported_although_another_test_has_more_objects(search, naming, lagged, created):
    result = search(suite(1, 1, 3, naming=naming), suite(*lagged, naming=naming))
    assert result.status == 1 and "Found 1 set" in result.output
    assert "At once: 2 with lag, 1 without" in result.output and created in result.output


def test_each_surplus_is_compared_with_its_own_test(search):
    output = search(suite(1, 3), suite(5, 4)).output
    assert "5 with lag, 1 without" in output and "4 with lag, 3 without" in output


@pytest.mark.parametrize(("naming", "status", "title"), [("named", 1, "Possible"), ("same", 0, "Inconclusive")])
def test_suite_that_stops_at_a_duplicate_names_it_and_advises_no_shorter_lag(search, naming, status, title):
    result = search(suite(1, 2, naming=naming), suite(2, naming=naming), endings=FAILS)
    assert result.status == status and title in result.output and "incomplete" in result.output
    assert "pods default/web-2 (Secret " in result.output and "1 existed and the cache showed 0" in result.output
    assert "shorter" not in result.output and "not a finding" not in result.output


def test_skipped_test_that_shifts_the_numbers_of_later_owners_causes_no_failure(search):
    assert search(suite(1, 1, 3, naming="numbered"), suite(1, 3, naming="numbered")).status == 0


def retries(server):
    server.create()
    server.now += 1
    server.create()


def test_shuffled_test_with_as_many_objects_is_not_blamed_for_a_retry(search):
    result = search(suite(1, 2, naming="random"), lambda server: (suite(2, naming="random")(server), retries(server)))
    assert "Found 1 set" in result.output and "web-4 was created" in result.output


def test_replacement_with_another_prefix_does_not_excuse_a_duplicate(search):
    def replaces(server):
        server.create(1, "db-")
        server.send("DELETE", f"{PODS}/db-{server.count}")
        server.create(1, "db-")

    def tests(count):
        return lambda server: (suite(count, 2)(server), replaces(server))

    assert search(tests(1), tests(2)).status == 1


@pytest.mark.parametrize(
    ("options", "endings", "is_named"),
    [((), FAILS, True), ((), [(0, False)] * 2, False), (["--accept-prefix=web-"], FAILS, False)],
)
def test_stale_creation_within_the_limit_is_named_only_after_a_failure(search, options, endings, is_named):
    result = search(creates(3), retries, options, endings)
    assert (result.status, "default/web-2" in result.output, "shorter" in result.output) == (0, is_named, not is_named)


@pytest.mark.parametrize("earlier_tests", [(), (1,)])
def test_delayed_deletion_is_no_finding_if_another_test_has_as_many_objects(search, earlier_tests):
    def replaces(is_late):
        def run(server):
            for count in earlier_tests * is_late:
                server.create(count, uid="moved")
            first = server.count + 1
            server.create(1 + is_late)
            server.send("DELETE", f"{PODS}/web-{first}")
            server.create(1 - is_late)
            for count in earlier_tests * (not is_late):
                server.create(count, uid="moved")
            server.create(2, uid="other")

        return run

    assert search(replaces(False), replaces(True)).status == 0


def test_summary_names_only_the_first_stale_creations(search):
    assert "and 2 more\n" in search(suite(*[1] * 12), suite(*[2] * 12), endings=FAILS).output


def test_delayed_deletion_is_no_finding_if_shuffled_tests_have_random_prefixes(search):
    def replaces(server, is_late):
        name, first = f"r{next(_numbers)}", server.count + 1
        server.create(1 + is_late, f"{name}-", uid=name, name=name)
        server.send("DELETE", f"{PODS}/{name}-{first}")
        server.create(1 - is_late, f"{name}-", uid=name, name=name)

    def baseline(server):
        replaces(server, False)
        suite(1, 3, naming="random prefix")(server)

    def lagged(server):
        suite(1, 3, naming="random prefix")(server)
        replaces(server, True)

    assert search(baseline, lagged).status == 0
