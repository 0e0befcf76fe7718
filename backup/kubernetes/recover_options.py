"""Build the options with which ``pyetcd backup recover`` selects the Kubernetes object in an etcd key."""

from __future__ import annotations

import json
import shlex
from typing import NamedTuple

from .compression import decompress
from .helm_releases import RECORD_KINDS, UNINSTALLING, uninstalling_release
from .key_layout import NAMESPACES
from .object_format import ENCRYPTED, is_object
from .protobuf_objects import MAGIC, decode_object, has_deletion_timestamp, read_type

RESOURCE_NAMES = {b"minions": b"nodes", b"controllers": b"replicationcontrollers", b"specs": b"services"}
"""The resources that have another name in etcd keys than in the API."""


class ObjectSummary(NamedTuple):
    """What a stored value reveals about its object. ``kind`` is a value for ``--kind``, or empty if encrypted."""

    kind: str = ""
    is_terminating: bool = False


def summarize(value: bytes) -> ObjectSummary | None:
    """Return None if the value is not a Kubernetes object."""
    if value.startswith(ENCRYPTED):
        return ObjectSummary()
    try:
        value = decompress(value)
        if value.startswith(MAGIC):
            (version, kind), is_terminating = read_type(value), has_deletion_timestamp(value)
            if kind in RECORD_KINDS and UNINSTALLING.encode() in value:  # Decoding every object would be slow.
                is_terminating |= bool(uninstalling_release(decode_object(value).fields))
        elif is_object(fields := json.loads(value)):
            version, kind = fields["apiVersion"], fields["kind"]
            is_terminating = bool(fields["metadata"].get("deletionTimestamp") or uninstalling_release(fields))
        else:
            return None
    except (ValueError, RecursionError):
        return None
    # Without the group, or "v1" for the core group, a custom resource of the same kind and name would match too.
    return ObjectSummary(f"{kind}.{version.partition('/')[0]}", is_terminating)


def object_options(path: bytes, summary: ObjectSummary) -> str:
    """Return shell-quoted options for the object at ``path``, which is relative to the API server's etcd prefix."""
    *folders, name = path.split(b"/")[1:]
    if not folders:
        return ""
    group = b"." + folders.pop(0) if len(folders) > 1 and b"." in folders[0] else b""
    options = [shell_option("--namespace", folders.pop())] if len(folders) > 1 else []
    if path == NAMESPACES + name:
        options.append(shell_option("--namespace", name))
    else:
        resource = folders[-1] + group if group else RESOURCE_NAMES.get(folders[-1], folders[-1])
        kind = summary.kind.encode(errors="replace") or resource
        options += [shell_option("--kind", kind), shell_option("--name", name)]
    return " ".join(options if summary.kind else [*options, "--encryption-provider-config CONFIG"])


def shell_option(option: str, value: bytes) -> str:
    """Format an option so that neither a terminal, a shell nor argparse interprets its value."""
    text = value.decode(errors="surrogateescape")
    quoted = shlex.quote(text) if text.isprintable() else "$'" + "".join(f"\\x{byte:02x}" for byte in value) + "'"
    return f"{option}{'=' if text.startswith('-') else ' '}{quoted}"
