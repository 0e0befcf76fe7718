"""YAML files from editors and programs are parsed as by sigs.k8s.io/yaml, the library that etcd uses."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pyetcd.go_compat.yaml import YamlSyntaxError, parse_yaml

TAKEN = [
    (b'{\n\t"a": 1,\n\t"b": [\n\t\t1\n\t]\n}\n', {"a": 1, "b": [1]}),
    (b"{\n\ta: 1,  # with a remark\n}\n", {"a": 1}),
    (b"a:\t1\t\nb: c\td\n", {"a": 1, "b": "c\td"}),
    (b"a: 1\n---\n", {"a": 1}),
    (b"---\na: 1\n---\nb: [\n", {"a": 1}),
    (b"---\n---\na: 1\n", None),
    (b"", None),
    (b"\xef\xbb\xbfa: 1\r\nb: 2\r\n", {"a": 1, "b": 2}),
    (b"a: 1\r\r\nb: 2\r\r\n", {"a": 1, "b": 2}),
    ("a: ä\n".encode("utf-16"), {"a": "ä"}),
    (b"a: 1\na: 2\n", {"a": 2}),
    (b"a: &x {b: 1}\nc:\n  <<: *x\n  d: 2\n", {"a": {"b": 1}, "c": {"b": 1, "d": 2}}),
    (b"1: a\nyes: b\n1.5: c\n", {"1": "a", "true": "b", "1.5": "c"}),
    (b"[08, 010, 0o11, 0X1F, -0b11, 1_000, 1_0.5, .5, 1e400]", [8, 8, 9, 31, -3, 1000, 10.5, 0.5, "1e400"]),
    (b"[y, No, ON, 'yes', ~, null, nULL]", [True, False, True, "yes", None, None, "nULL"]),
    (b"a: !mine b\nc: !!int '5'\nd: !!str 5\ne: !!set {f}\n", {"a": "b", "c": 5, "d": "5", "e": {"f": None}}),
]


@pytest.mark.parametrize(("data", "value"), TAKEN, ids=lambda each: repr(each)[:40])
def test_yaml_is_parsed_as_in_etcd(data: bytes, value: Any) -> None:
    assert parse_yaml(data) == value


@pytest.mark.parametrize("word", ["12:30", "2020-01-01", "2001-12-14t21:59:43.10-05:00", "_1", "1.2.3", "0x", "1e"])
def test_yaml_scalar_stays_a_string_if_golang_would_not_parse_it_as_a_number(word: str) -> None:
    assert parse_yaml(f"a: {word}\n".encode()) == {"a": word}


@pytest.mark.parametrize("value", ["\U0001f600", "a/b", "\t", "\x7f", "12:30", "yes", "", 1e5, -0.5, 1 << 63])
def test_yaml_parser_correctly_decodes_json_documents(value: Any) -> None:
    assert parse_yaml(json.dumps({"a": value}, indent="\t").replace("/", "\\/").encode()) == {"a": value}


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        (b"\ta: 1\n", "line 1: found character that cannot start any token"),
        (b"a:\n\tb: 1\n", "line 2: found character that cannot start any token"),
        (b"a: \xe4\n", "incomplete UTF-8 octet sequence"),
        (b"a: &x [*x]\n", "line 1: found unconstructable recursive node"),
        (b"a: {{ .Values.name }}\n", "line 1: invalid map key"),
        (b'{"a": "\\ud83d"}', "line 1: found invalid Unicode character escape code"),
    ],
)
def test_syntax_error_reports_the_location_and_the_reason(data: bytes, complaint: str) -> None:
    with pytest.raises(YamlSyntaxError) as refusal:
        parse_yaml(data)
    assert str(refusal.value) == complaint
