"""Reads owners and list items from Kubernetes messages in JSON and protobuf."""

from __future__ import annotations

from typing import Any, NamedTuple

from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

from pyetcd.pb.nesting_limit import submessages
from pyetcd.testing.kubernetes.proxy.encodings import PROTOBUF, parse_text, protobuf_field

# These are protobuf field numbers.
_RAW = 2  # Unknown
_METADATA, _ITEMS = 1, 2  # any object or list
_NAME, _OWNER_REFERENCES = 1, 13  # ObjectMeta
_KIND_NAME_AND_UID, _CONTROLLER = (1, 3, 4), 6  # OwnerReference
_DRY_RUN = 5  # DeleteOptions


class Owner(NamedTuple):
    kind: str = ""
    name: str = ""
    uid: str = ""


def controller_of(body: bytes) -> Owner | None:
    """Return the owner whose reference has ``controller: true``."""
    if body.startswith(PROTOBUF):
        for owner in map(bytes, submessages(_field(body, _METADATA), _OWNER_REFERENCES)):
            fields: Any = UnknownFieldSet(Empty.FromString(owner))
            if any(field.field_number == _CONTROLLER and field.data for field in fields):
                return Owner(*(protobuf_field(owner, each).decode(errors="replace") for each in _KIND_NAME_AND_UID))
        return None
    match parse_text(body):
        case {"metadata": {"ownerReferences": list(references)}}:
            for each in references:
                if each.get("controller"):
                    return Owner(each["kind"], each["name"], each["uid"])
    return None


def item_names(body: bytes) -> list[str]:
    """Return the names of the objects in a list."""
    if body.startswith(PROTOBUF):
        items = submessages(_field(body), _ITEMS)
        return [protobuf_field(bytes(each), _METADATA, _NAME).decode(errors="replace") for each in items]
    match parse_text(body):
        case {"items": list(objects)}:
            return [each["metadata"]["name"] for each in objects]
    return []


def has_dry_run(delete_options: bytes) -> bool:
    if delete_options.startswith(PROTOBUF):
        return bool(_field(delete_options, _DRY_RUN))
    return b"dryRun" in delete_options and b"All" in delete_options  # This covers CBOR too.


def _field(body: bytes, *numbers: int) -> memoryview:
    return memoryview(protobuf_field(body.removeprefix(PROTOBUF), _RAW, *numbers))
