"""The planted bugs still fit the code and the generator."""

from __future__ import annotations

from pkgutil import resolve_name

import pytest

from tests.migrate.guarantees.mutation_report import plans_for
from tests.migrate.guarantees.mutations import MUTATIONS


@pytest.mark.parametrize("name", MUTATIONS)
def test_mutation_replaces_an_existing_function_and_has_a_seed_that_reaches_it(name):
    assert callable(getattr(resolve_name(MUTATIONS[name].owner), MUTATIONS[name].name))
    assert plans_for(name)
