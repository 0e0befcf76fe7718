"""Translates the v2 API log entries of etcd 3.5 and older into current requests.

Those versions use v2 requests to publish member attributes and to set the cluster version:

    PUT /0/members/<id in hex>/attributes   {"name": …, "clientURLs": […]}
    PUT /0/version                          3.5.0

All other v2 requests change only the v2 store, which no longer exists.
"""

from __future__ import annotations

import json
import re
from typing import Final

from pyetcd.consensus.raft.wal_records import Entry, EntryType
from pyetcd.pb import membership_pb2 as membership
from pyetcd.pb.varint import fields, varint
from pyetcd.state.apply.entry_codec import TAGS

FIRST_BYTE: Final = TAGS["range"][:1]
"""The lowest byte with which a v3 log entry can begin. An entry that begins with a lower byte is a v2 request."""

_METHOD: Final = 2
_PATH: Final = 3
_VALUE: Final = 4
_METHODS: Final = frozenset((b"GET", b"HEAD", b"PUT", b"POST", b"DELETE", b"QGET", b"SYNC"))
_ATTRIBUTES: Final = re.compile(r"/0/members/([0-9a-f]+)/attributes")
_VERSION: Final = "/0/version"


def translate_entry(entry: Entry) -> Entry:
    """Convert a log entry with a v2 request into the equivalent v3 entry. Other entries are returned unchanged.

    Only v2 requests that set the cluster version or a member's attributes have a v3 equivalent. Raises ValueError if
    such a request is malformed. Any other v2 request becomes an entry with an empty payload.
    """
    request = v2_request(entry.data) if entry.type == EntryType.NORMAL and entry.data else None
    if request is None:
        return entry
    method, path, value = request
    data = _translated(path, value) if method == "PUT" else b""
    return Entry(entry.term, entry.index, entry.type, data, entry.request)


def v2_request(data: bytes) -> tuple[str, str, str] | None:
    """Return the method, the path and the value of a v2 request, or None if the payload is not a v2 request.

    The payload may be the v2 request itself, or an InternalRaftRequest that contains the v2 request.
    """
    found = v2_fields(data)
    method, path, value = found.get(_METHOD), found.get(_PATH, b""), found.get(_VALUE, b"")
    if not isinstance(method, bytes) or not isinstance(path, bytes) or not isinstance(value, bytes):
        return None
    return method.decode(), path.decode(errors="replace"), value.decode(errors="replace")


def v2_fields(data: bytes) -> dict[int, int | bytes]:
    """Return the fields of a v2 request by number. Any other payload has none."""
    try:
        found = dict(fields(data))
    except ValueError:
        return {}
    inner = found.get(_METHOD)
    if not isinstance(inner, bytes):
        return {}
    return found if inner in _METHODS else v2_fields(inner)


def _translated(path: str, value: str) -> bytes:
    if path == _VERSION:
        return _payload("cluster_version_set", membership.ClusterVersionSetRequest(ver=value).SerializeToString())
    if match := _ATTRIBUTES.fullmatch(path):
        attributes = json.loads(value)
        request = membership.ClusterMemberAttrSetRequest(
            member_ID=int(match[1], 16),
            member_attributes=membership.Attributes(
                name=attributes.get("name", ""), client_urls=attributes.get("clientURLs") or ()
            ),
        )
        return _payload("cluster_member_attr_set", request.SerializeToString())
    return b""


def _payload(field: str, request: bytes) -> bytes:
    return TAGS[field] + varint(len(request)) + request
