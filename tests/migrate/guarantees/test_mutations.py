"""The planted bugs still fit the code and the generator, and the report counts only real finds."""

from __future__ import annotations

from pkgutil import resolve_name

import pytest

from tests.migrate.guarantees import mutation_report
from tests.migrate.guarantees.mutation_report import plans_for
from tests.migrate.guarantees.mutations import MUTATIONS
from tests.migrate.guarantees.run import Outcome


@pytest.mark.parametrize("name", MUTATIONS)
def test_mutation_replaces_an_existing_function_and_has_a_seed_that_reaches_it(name):
    assert callable(getattr(resolve_name(MUTATIONS[name].owner), MUTATIONS[name].name))
    assert plans_for(name)


@pytest.mark.parametrize(("control_failure", "counts"), [("", True), ("lost write", False)])
def test_failure_counts_as_a_find_only_if_the_same_seed_passes_unmutated(control_failure, counts, monkeypatch):
    controls = {plans_for("no-compaction")[0]: Outcome(set(), control_failure)}
    monkeypatch.setattr(mutation_report, "run", lambda *_: Outcome(set(), "lost write", ("lost write",)))
    monkeypatch.setattr(mutation_report, "run_in_temporary_directory", controls.pop)
    assert mutation_report.search("no-compaction", 1)[0] is counts
