"""Combining transaction conditions."""

import pytest

from pyetcd.client import value, version

A, B = version("a") == 1, value("a") == "1"


@pytest.mark.parametrize(
    "use",
    [lambda: A and B, lambda: A or B, lambda: bool(A & B), lambda: 0 < version("a") < 9, lambda: bool(value("a"))],
)
def test_condition_used_as_a_truth_value_warns_at_the_callers_line(use):
    with pytest.warns(RuntimeWarning, match="a & b") as seen:
        assert use() is not False
    assert [each.filename for each in seen] == [__file__]


def test_joined_conditions_must_all_hold(client):
    client.put("a", "1")
    with client.lock("job") as lock:
        assert client.txn().when(lock.held() & A & B).commit()
    for joined in (lock.held() & A & B, A & (lock.held() & B), A & B & lock.held()):
        assert not client.txn().when(joined).commit()


@pytest.mark.parametrize("join", [lambda: A & True, lambda: None & A, lambda: A & version("a"), lambda: A | B])
def test_invalid_combination_raises_type_error(join):
    with pytest.raises(TypeError):
        join()
