"""The Kubernetes profile ignores the versions that reads return, but not their values."""

import pytest
from pyetcd.conformance.stress.history import ObservedEvent, Operation, Pair
from pyetcd.conformance.stress.recorded_run import Run
from pyetcd.conformance.stress.violations import store_violations


@pytest.mark.parametrize(
    ("kubernetes", "value", "fails"), [(True, b"v", False), (False, b"v", True), (True, b"x", True)]
)
def test_read_with_a_wrong_version_passes_only_in_the_kubernetes_profile(kubernetes, value, fails):
    put = Operation(0, 0, 1, "put", b"k", b"v", result=(2,))
    get = Operation(0, 2, 3, "get", b"k", result=(2, Pair(value, 2, 2, 7)))
    log = {2: [ObservedEvent(2, b"k", False, Pair(b"v", 2, 2, 1), None)]}
    assert bool(store_violations(Run(1, [put, get], log=log, last=2, kubernetes=kubernetes))) is fails
