"""A seeded sample of the table that ``make planted-bugs`` runs completely."""

from random import Random

import pytest

from tests.conformance.planted.field_changes import table, try_change
from tests.variants import further

CASES = ("update", "list_pages", "watch", "without_failure_branch")


@pytest.mark.all
@pytest.mark.parametrize(("is_concurrent", "count"), [(False, 12), further(True, 6)], ids=["sequential", "concurrent"])
def test_run_fails_when_a_field_that_is_not_listed_changes(is_concurrent, count):
    changes = [each for each in table(CASES) if each.is_concurrent == is_concurrent and not each.is_listed]
    if is_concurrent:  # Every client gets these responses, and their changes are wrong in any order of the requests.
        changes = [each for each in changes if each.kind.startswith(("create", "update", "delete", "get"))]
        changes = [each for each in changes if each.path != "header.revision"]
    problems = {str(each): try_change(each) for each in Random(1).sample(changes, count)}
    assert not any(problems.values()), problems
