"""Build Kubernetes objects in the forms in which an API server stores them in etcd."""

import json
import zlib

import google_crc32c
from pyetcd.backup.kubernetes.protobuf_objects import MAGIC

from pyetcd.pb.varint import varint


def message(*fields):
    """Encode (number, value) pairs as protobuf. A value is an integer, text or bytes."""
    parts = []
    for number, value in fields:
        if isinstance(value, int):
            parts += [varint(number << 3), varint(value % (1 << 64))]
        else:
            data = value.encode() if isinstance(value, str) else value
            parts += [varint(number << 3 | 2), varint(len(data)), data]
    return b"".join(parts)


def as_protobuf(api_version, kind, *fields):
    return MAGIC + message((1, message((1, api_version), (2, kind))), (2, message(*fields)))


def compressed(value):
    return with_compression_header(1, varint(len(value)) + zlib.compress(value, wbits=-15))


def with_compression_header(algorithm, data):
    head = b"\0k8s" + bytes([algorithm])
    return head + google_crc32c.value(head + data).to_bytes(4, "little") + data


def as_json(api_version, kind, name, namespace="", owner="", **fields):
    """Return an object whose UID is its name. ``owner`` is the name of the object that controls it."""
    metadata = {"name": name, "uid": name, "resourceVersion": "7", **({"namespace": namespace} if namespace else {})}
    if owner:
        metadata["ownerReferences"] = [
            {"apiVersion": "apps/v1", "kind": "Deployment", "name": owner, "uid": owner, "controller": True}
        ]
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}).encode()
