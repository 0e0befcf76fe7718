"""Loading keys from YAML and JSON files stores each value exactly as it is written."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pyetcd.testing.seed_data import read_contents


def contents(folder: Path, text: str | bytes) -> dict[str, str]:
    seed = folder / "seed"
    seed.write_bytes(text if isinstance(text, bytes) else text.encode())
    return {key.decode(): value.decode() for key, value in read_contents(seed)}


@pytest.mark.parametrize(
    "value",
    ["red", "8080", "12:30", "2024-01-01", "yes", "0123", "1e3", "1.10", "1_000", "null", "~", "true", "Ä \U0001f600"],
)
def test_yaml_scalar_is_stored_as_written(tmp_path: Path, value: str) -> None:
    assert contents(tmp_path, f"/a: {value}\n{value}: b\n") == {"/a": value, value: "b"}


def test_seed_file_key_without_a_value_gets_an_empty_string(tmp_path: Path) -> None:
    assert contents(tmp_path, "/a:\n/b: ''\n") == {"/a": "", "/b": ""}


def test_lists_and_mappings_are_stored_as_json(tmp_path: Path) -> None:
    stored = contents(tmp_path, "/a: {cpu: 2, price: 1.10, on: True, at: 12:30, zip: 0123, none: , who: [yes, '1']}")
    assert stored == {
        "/a": '{"cpu": 2, "price": 1.10, "on": true, "at": "12:30", "zip": "0123", "none": null, "who": ["yes", "1"]}'
    }


@pytest.mark.parametrize("indent", [None, 2, "\t"])
def test_json_file_of_initial_keys_may_contain_escapes_and_any_indentation(
    tmp_path: Path, indent: int | str | None
) -> None:
    written = {"/a": "\U0001f600", "/b": 12, "/c": True, "/d": None, "/e": {"x": [1.5, "ä"]}, "/f": "a/b\t"}
    stored = {key: value if isinstance(value, str) else json.dumps(value) for key, value in written.items()}
    assert contents(tmp_path, json.dumps(written, indent=indent).replace("/", "\\/")) == stored


def test_json_numbers_in_a_seed_file_keep_their_original_formatting(tmp_path: Path) -> None:
    assert contents(tmp_path, '{"/a": 1e3, "/b": [1.10]}') == {"/a": "1e3", "/b": "[1.10]"}


def test_all_yaml_documents_are_loaded(tmp_path: Path) -> None:
    assert contents(tmp_path, "---\n/a: 1\n---\n/b: 2\n---\n") == {"/a": "1", "/b": "2"}


def test_yaml_binary_values_are_decoded(tmp_path: Path) -> None:
    assert contents(tmp_path, "/a: !!binary aGk=\n") == {"/a": "hi"}


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("- red\n", "a mapping of keys to values is wanted"),
        ("", "a mapping of keys to values is wanted"),
        ("a: b: c\n", "line 1: mapping values are not allowed"),
        ("a: [!!binary aGk=]\n", "binary data"),
    ],
)
def test_invalid_seed_file_is_rejected_with_an_explanation(tmp_path: Path, text: str, complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        contents(tmp_path, text)
