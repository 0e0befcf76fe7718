"""JSON values are indented, unless the indentation would be far larger than the value."""

import pytest
from pyetcd.backup.value_format import format_value


def nested(opening, closing, depth):
    return f"{opening * depth}1{closing * depth}"


@pytest.mark.parametrize("brackets", [("[", "]"), ('{"a":', "}")])
def test_json_with_100_levels_is_indented(brackets):
    assert len(format_value(b"key", nested(*brackets, 100).encode())) == 201


@pytest.mark.parametrize("depth", [101, 3000, 500_000])
@pytest.mark.parametrize("brackets", [("[", "]"), ('{"a":', "}")])
def test_json_with_more_than_100_levels_is_shown_unchanged(brackets, depth):
    text = nested(*brackets, depth)
    assert format_value(b"key", text.encode()) == [text]


def test_brackets_in_strings_and_in_siblings_do_not_count_as_levels():
    text = f'["{"[" * 200}"{", []" * 200}]'
    assert len(format_value(b"key", text.encode())) == 203
