"""Objects that Kubernetes 1.38 has compressed are recovered and displayed like other objects."""

import pytest
from pyetcd.backup.kubernetes.compression import MAX_OBJECT_BYTES, decompress
from pyetcd.backup.partial_recovery.object_selection import ObjectQuery, ObjectSelector
from pyetcd.backup.value_format import HIDDEN, format_value

from tests.backup.partial_recovery.stored_objects import (
    as_json,
    as_protobuf,
    compressed,
    message,
    with_compression_header,
)

KEY = b"/registry/configmaps/shop/a"
JSON = as_json("v1", "ConfigMap", "a", "shop")
PROTOBUF = as_protobuf("v1", "ConfigMap", (1, message((1, "a"), (3, "shop"))))


def test_value_that_k8s_apiserver_0_38_has_written_is_decompressed():
    assert decompress(bytes.fromhex("006b387301d6cba3a9d8042aa84c2d494e19254749ea92800100")) == b"pyetcd" * 100


@pytest.mark.parametrize("plain", [JSON, PROTOBUF], ids=["json", "protobuf"])
def test_compressed_object_is_selected_and_displayed(plain):
    for value in (compressed(plain), with_compression_header(0, plain)):
        (found,) = ObjectSelector({KEY: value}, "/registry", []).select(ObjectQuery("shop"))
        assert found.id.name == "a"
        assert format_value(KEY, value) == format_value(KEY, plain)
        assert format_value(b"/registry/secrets/shop/a", value) == [HIDDEN]


UNREADABLE = {
    "no header": b"\0k8s",
    "checksum": with_compression_header(0, JSON) + b" ",
    "algorithm": with_compression_header(2, JSON),
    "no data": with_compression_header(1, b""),
    "invalid data": with_compression_header(1, b"\1\xff"),
    "truncated": with_compression_header(1, compressed(JSON)[9:-1]),
    "trailing data": with_compression_header(1, compressed(JSON)[9:] + b"x"),
    "too large": compressed(bytes(MAX_OBJECT_BYTES + 1)),
}


@pytest.mark.parametrize("value", UNREADABLE.values(), ids=UNREADABLE)
def test_unreadable_value_names_compression_as_the_reason(value):
    selector = ObjectSelector({KEY: value}, "/registry", [])
    assert selector.select(ObjectQuery("shop")) == []
    assert "compression" in selector.unreadable[KEY.decode()]
    assert "compression" in format_value(KEY, value)[0]
