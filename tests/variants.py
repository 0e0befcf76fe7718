"""Choose the variants of an expensive scenario that CI runs. See CONTRIBUTING.md#choose-where-a-test-runs."""

from collections import Counter

import pytest


def further(*values, **options):
    """Return a parameter set that only the release check runs."""
    return pytest.param(*values, marks=pytest.mark.release, **options)


def once_each(rows, scenario):
    """Return all rows of a table, of which CI runs one for each distinct ``scenario(*row)``.

    That row is the one whose values CI has used least so far, so the other columns rotate.
    """
    rows, variants, used, chosen = list(rows), {}, Counter(), set()
    for row in rows:
        variants.setdefault(scenario(*row), []).append(row)
    for candidates in variants.values():
        row = min(candidates, key=lambda each: sum(used[value] for value in enumerate(each)))
        used.update(enumerate(row))
        chosen.add(row)
    return [pytest.param(*row) if row in chosen else further(*row) for row in rows]
