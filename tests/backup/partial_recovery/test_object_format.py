"""Stored Kubernetes objects are shown as YAML."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyetcd.backup.kubernetes.protobuf_objects import MAGIC, decode_object
from pyetcd.backup.value_format import HIDDEN, format_value

from tests.backup.partial_recovery.stored_objects import as_json, as_protobuf, message

METADATA = (1, message((1, "web"), (2, ""), (8, message((1, 1_800_000_000))), (17, message((1, "kubectl")))))


def test_deployment_is_shown_with_field_names_and_without_managed_fields():
    template = message((2, message((2, message((1, "web"), (2, "web:2"))))))
    value = as_protobuf("apps/v1", "Deployment", METADATA, (2, message((1, 0), (3, template), (7, 0))))
    assert format_value(b"/registry/deployments/shop/web", value) == [
        "apiVersion: apps/v1",
        "kind: Deployment",
        "metadata:",
        "  creationTimestamp: '2027-01-15T08:00:00Z'",
        "  name: web",
        "spec:",
        "  replicas: 0",
        "  template:",
        "    spec:",
        "      containers:",
        "      - image: web:2",
        "        name: web",
    ]


def test_unknown_field_in_a_kubernetes_object_is_reported_by_its_protobuf_field_number():
    value = as_protobuf("apps/v1", "Deployment", METADATA, (2, message((900, "new"))))
    assert "  field 900: new" in format_value(b"key", value)
    assert decode_object(value).unknown == ["spec.field 900"]


def test_unknown_field_that_is_false_or_empty_is_reported():
    value = as_protobuf("v1", "Pod", METADATA, (2, message((2, message((900, 0))), (901, ""))))
    assert decode_object(value).unknown == ["spec.containers.field 900 (false or 0)", "spec.field 901 (empty)"]


def test_empty_fields_that_kubernetes_has_removed_are_not_reported():
    value = as_protobuf("networking.k8s.io/v1", "NetworkPolicy", (1, message((1, "web"), (15, ""))), (3, ""))
    assert decode_object(value).unknown == []


def test_unknown_kubernetes_kind_is_shown_with_its_metadata_and_protobuf_field_numbers():
    value = as_protobuf("example.com/v1", "Route", METADATA, (2, message((1, "a"), (1, "b"))))
    assert {"kind: Route", "  name: web", "field 2:", "  - a", "  - b"} <= set(format_value(b"key", value))


def test_custom_resource_is_shown_as_yaml_without_terminal_control_characters():
    lines = format_value(b"key", as_json("example.com/v1", "Widget", "w", spec={"text": "a\nb\n", "bell": "\x1b[2J"}))
    assert lines[-3:] == ["  text: |", "    a", "    b"]
    assert all(line.isprintable() for line in lines)


@pytest.mark.parametrize("prefix", ["/registry", "/clusters/prod", "/a/b/c", ""])
def test_kubernetes_secret_is_hidden_by_default_regardless_of_the_etcd_key_prefix(prefix):
    value = as_protobuf("v1", "Secret", METADATA, (2, message((1, "password"), (2, "abc"))))
    key = f"{prefix}/secrets/shop/web".encode()
    assert format_value(key, value) == [HIDDEN]
    assert "  password: YWJj" in format_value(key, value, show_secrets=True)


@given(st.binary(max_size=40), st.booleans())
def test_malformed_object_is_shown_without_an_exception(data, has_envelope):
    value = as_protobuf("v1", "Pod", (1, data), (2, data)) if has_envelope else MAGIC + data
    assert all(line.isprintable() or "\t" in line for line in format_value(b"key", value))
