"""Translate between the IDs and counters of the server under test and those in etcd's recorded responses.

The expected responses were recorded from a newly started etcd member. Another server can have different IDs. A server
that has already been used also starts at a higher revision, Raft term and log index. This module calls those three
values counters, and ``COUNTER_FIELDS`` lists the fields that hold them.

A counter's offset is the server's value minus the recorded value. The offset is added in requests and subtracted in
responses, so that the bytes can be compared exactly. For example, if the server starts at revision 101 instead of 1, a
request for revision 3 is sent as a request for revision 103. Revision 103 in the response is translated back to 3.

An ID is translated only in the fields that hold its kind of ID, because a server may choose small or equal IDs.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message
from pyetcd.pb.field_descriptors import is_repeated

from .revision_gaps import RevisionGaps
from .text_format import CLUSTER_ID, MEMBER_ID

_KV, _RPC, _ELECTION = "mvccpb.KeyValue.", "etcdserverpb.", "v3electionpb."

COUNTER_FIELDS: dict[str, str] = {
    **dict.fromkeys(
        [
            _RPC + "ResponseHeader.revision",
            _KV + "create_revision",
            _KV + "mod_revision",
            _RPC + "RangeRequest.revision",
            _RPC + "RangeRequest.min_mod_revision",
            _RPC + "RangeRequest.max_mod_revision",
            _RPC + "RangeRequest.min_create_revision",
            _RPC + "RangeRequest.max_create_revision",
            _RPC + "Compare.create_revision",
            _RPC + "Compare.mod_revision",
            _RPC + "CompactionRequest.revision",
            _RPC + "HashKVRequest.revision",
            _RPC + "HashKVResponse.compact_revision",
            _RPC + "HashKVResponse.hash_revision",
            _RPC + "WatchCreateRequest.start_revision",
            _RPC + "WatchResponse.compact_revision",
            _ELECTION + "LeaderKey.rev",
        ],
        "revision",
    ),
    _RPC + "ResponseHeader.cluster_id": "cluster_id",
    **dict.fromkeys(
        [
            _RPC + "ResponseHeader.member_id",
            _RPC + "StatusResponse.leader",
            _RPC + "Member.ID",
            _RPC + "AlarmMember.memberID",
        ],
        "member_id",
    ),
    _RPC + "ResponseHeader.raft_term": "raft_term",
    _RPC + "StatusResponse.raftTerm": "raft_term",
    _RPC + "StatusResponse.raftIndex": "raft_index",
    _RPC + "StatusResponse.raftAppliedIndex": "raft_index",
    _RPC + "AuthStatusResponse.authRevision": "auth_revision",
}

CHOSEN_FIELDS: dict[str, str] = {
    **dict.fromkeys(
        [
            _KV + "lease",
            _RPC + "LeaseGrantResponse.ID",
            _RPC + "LeaseKeepAliveResponse.ID",
            _RPC + "LeaseTimeToLiveResponse.ID",
            _RPC + "LeaseStatus.ID",
            _ELECTION + "LeaderKey.lease",
        ],
        "lease",
    ),
    **dict.fromkeys(
        [_KV + "key", _RPC + "LeaseTimeToLiveResponse.keys", "v3lockpb.LockResponse.key", _ELECTION + "LeaderKey.key"],
        "key",
    ),
    **dict.fromkeys([_RPC + "Member.name", _RPC + "Member.peerURLs", _RPC + "Member.clientURLs"], "name"),
}
"""The other fields that share a kind of value which a server can choose. It chooses the key only for a lock."""

MESSAGE_FIELDS = (_RPC + "StatusResponse.errors", _RPC + "WatchResponse.cancel_reason")
COMPACTOR_KEY = "compact_rev_key"

OUT_OF_RANGE_REVISION = 2**62
"""Revisions from this value upward are deliberately out of range, and are not shifted."""

ELECTION_COUNTERS = ("raft_term", "raft_index")
"""Counters that grow with each election. A cluster can hold extra elections, so only their presence is compared."""

JSON_ELECTION_COUNTERS = re.compile(r'("(?:raft_?term|raftIndex|raftAppliedIndex)": ?)"[1-9]\d*"', re.IGNORECASE)
JSON_NAME = re.compile(r'("name": ?)"([^"]*)"')

SINGLE_NODE_TO_FIRST_MEMBER = "//localhost:", "//m1:"
"""The URL prefix of a single node, and the prefix of the first member that replaces it in a cluster."""

NUMBER_IN_TEXT = re.compile(r'("(?:cluster_id|member_id|leader|memberID)": ?"|memberID:|\{"ID": ?")?\b([0-9a-f]+)\b')
"""A number in a JSON body or a message, with the label that identifies it as a cluster or member ID."""
LONG_ID = 16**7
"""A number from this value upward is recognized without a label, because no other text equals it by chance."""


@dataclass
class Variable:
    """A captured value that may differ between runs, such as a lease ID.

    The object holds both the recorded value and the value that the server under test returned.
    """

    recorded: int | str
    actual: int | str
    kind: str = "lease"  # see field_kind
    is_in_string: bool = False  # a request has built a key or value from it with ``${name}``

    def replacements(self) -> Iterator[tuple[str, Any, Any]]:
        """Yield the kind, the actual form and the recorded form for each place in which the value can occur."""
        actual, recorded = self.actual, self.recorded
        yield ("key", _encoded(actual), _encoded(recorded)) if self.kind == "key" else (self.kind, actual, recorded)
        texts = [(str(actual), str(recorded))]
        if isinstance(actual, int):
            if abs(actual) < LONG_ID:
                return
            texts.append((_hex(actual), _hex(int(recorded))))
            yield "lock", _encoded(texts[1][0]), _encoded(texts[1][1])
            yield from (("text", old, new) for old, new in texts)
        yield from (("string", old.encode(), new.encode()) for old, new in texts if self.is_in_string)


@dataclass
class IdMapping:
    """Maps IDs and counters between the server under test and etcd's recorded responses.

    ``revision``, ``raft_term``, ``raft_index`` and ``auth_revision`` are offsets: the server's value minus the recorded
    value. All offsets are zero for a newly started member.
    """

    cluster_id: int = CLUSTER_ID
    member_id: int = MEMBER_ID
    revision: int = 0
    raft_term: int = 0
    raft_index: int = 0
    auth_revision: int = 0
    names: dict[str, str] = field(default_factory=dict)  # member name and URLs: this server's → the recordings'
    members: dict[int, int] = field(default_factory=dict)  # member IDs in a cluster → IDs in the recordings
    multi_node: bool = False  # the server is in a cluster, but the recordings are of a single node
    variables: dict[str, Variable] = field(default_factory=dict)
    gaps: RevisionGaps = field(default_factory=RevisionGaps)
    compactor_version: int = 0  # the version of COMPACTOR_KEY before the case, on a server that cannot delete it

    @property
    def has_offsets(self) -> bool:
        """Whether the server's revision or another counter has a nonzero offset from the expected value.

        If so, the server's hashes cannot match the expected hashes, because a hash includes revisions.
        """
        return bool(self.revision or self.raft_term or self.raft_index or self.auth_revision or self.gaps)

    @property
    def is_identity(self) -> bool:
        has_changes = self.has_offsets or self.variables or self.names or self.members or self.compactor_version
        return not has_changes and (self.cluster_id, self.member_id) == (CLUSTER_ID, MEMBER_ID)

    def server_revision(self, recorded: int) -> int:
        return self.gaps.spread(recorded) + self.revision if 0 < recorded < OUT_OF_RANGE_REVISION else recorded

    def recorded_revision(self, actual: int) -> int:
        return self.gaps.close(actual - self.revision) if actual > 0 else actual

    def variable_values(self) -> dict[str, int | str]:
        """Return a dictionary with the value of each ``$name`` that a test case can use in a request.

        The key ``cluster`` has the cluster ID. The keys ``member``, ``m1``, ``m2`` and so on have member IDs. All other
        keys are the test case's variables, which hold values from earlier responses.
        """
        known: dict[str, int | str] = {"cluster": self.cluster_id, "member": self.member_id}
        known |= {f"m{number}": id for number, id in enumerate(self.members, 1)}
        return known | {name: variable.actual for name, variable in self.variables.items()}

    def translate_request(self, message: Message) -> Message:
        """Replace the recorded IDs and counters in a request with the values of the server under test.

        The message is modified in place and returned.
        """
        actual_names = {recorded: actual for actual, recorded in self.names.items()}
        for parent, descriptor, value in () if self.is_identity else scalar_fields(message):
            if isinstance(value, int) and COUNTER_FIELDS.get(descriptor.full_name) == "revision":
                _store(parent, descriptor, value, self.server_revision(value))
            elif isinstance(value, str) and descriptor.name == "peerURLs":
                url = value.replace(*SINGLE_NODE_TO_FIRST_MEMBER) if self.members else value
                _store(parent, descriptor, value, actual_names.get(url, value))
            elif descriptor.name == "version" and _is_compactor_key(parent):
                _store(parent, descriptor, value, int(str(value)) + self.compactor_version)
        return message

    def translate_response(self, body: bytes, message_type: type[Message] | None, to_server: bool = False) -> bytes:
        """Translate the IDs, revisions and other counters in a serialized response to the test case's values.

        ``to_server`` translates a recorded response to the server's values instead. ``message_type`` is None for an
        HTTP response. If ``body`` cannot be parsed as ``message_type``, return ``body`` unchanged.
        """
        if self.is_identity:
            return body
        if message_type is None:
            text = self.translate_text(body.decode("utf-8", "surrogateescape"), to_server)
            return text.encode("utf-8", "surrogateescape")
        try:
            message = message_type.FromString(body)
        except DecodeError:
            return body
        tables = self._tables(to_server)
        for parent, descriptor, value in scalar_fields(message):
            if (new := self._translate_field(parent, descriptor, value, tables, to_server)) != value:
                _store(parent, descriptor, value, new)
        if self.members:
            _sort_members(message)
        return message.SerializeToString()

    def translate_text(self, text: str, to_server: bool = False) -> str:
        """Return a JSON body or a status message with the IDs that the test case expects."""
        tables = self._tables(to_server)

        def translate(found: re.Match[str]) -> str:
            label, number = found[1] or "", found[2]
            if label and number.isdecimal() and int(number) in (ids := tables[_labeled_kind(label)]):
                return f"{label}{ids[int(number)]}"
            return label + str(tables["text"].get(number, number))

        text = NUMBER_IN_TEXT.sub(translate, text)
        return self._translate_cluster_json(text) if self.members and not to_server else text

    def _translate_cluster_json(self, text: str) -> str:
        """Rewrite a JSON response from a multi-node cluster, so that it can be compared with the recorded response.

        The Raft term and the Raft indexes depend on elections, so their nonzero values are set to 1. Member names and
        URLs are replaced with the recorded names and URLs.
        """
        text = JSON_ELECTION_COUNTERS.sub(r'\g<1>"1"', text)
        text = JSON_NAME.sub(lambda found: f'{found[1]}"{self.names.get(found[2], found[2])}"', text)
        for url in filter(lambda name: "://" in name, self.names):
            text = text.replace(url, self.names[url])
        return text

    def _tables(self, to_server: bool) -> dict[str, dict[Any, Any]]:
        """Return the replacements by the kind of field.

        "text" is for messages, "lock" for the end of a lock's key, and "string" for text that a request has built.
        """
        pairs: list[tuple[str, Any, Any]] = [("cluster_id", self.cluster_id, CLUSTER_ID)]
        pairs += [("member_id", *each) for each in ({self.member_id: MEMBER_ID} | self.members).items()]
        pairs += [("text", str(actual), str(recorded)) for _, actual, recorded in pairs if actual >= LONG_ID]
        pairs += [("name", *each) for each in self.names.items()]
        for each in self.variables.values():
            pairs += each.replacements()
        tables: dict[str, dict[Any, Any]] = {"text": {}, "lock": {}, "string": {}}
        for kind, actual, recorded in pairs:
            tables.setdefault(kind, {}).update({recorded: actual} if to_server else {actual: recorded})
        return tables

    def _translate_field(
        self, parent: Message, descriptor: FieldDescriptor, value: Any, tables: dict[str, Any], to_server: bool
    ) -> object:
        kind, sign = field_kind(descriptor), 1 if to_server else -1
        if kind == "revision":
            return self.server_revision(value) if to_server else self._translate_revision(descriptor, value)
        if self.members and kind in ELECTION_COUNTERS:
            return min(value, 1)
        if kind in (*ELECTION_COUNTERS, "auth_revision"):
            return max(0, value + sign * getattr(self, kind))
        if kind == _KV + "version" and _is_compactor_key(parent):
            return value + sign * self.compactor_version
        if kind in MESSAGE_FIELDS:
            return self.translate_text(value, to_server)
        if value in tables.get(kind, ()):
            return tables[kind][value]
        if kind == "key" and (parts := value.rpartition(b"/"))[2] in tables["lock"]:
            return parts[0] + parts[1] + tables["lock"][parts[2]]
        for old, new in tables["string"].items() if isinstance(value, bytes) else ():
            value = value.replace(old, new)
        return value

    def _translate_revision(self, descriptor: FieldDescriptor, actual: int) -> int:
        recorded = self.recorded_revision(actual)
        is_in_gap = self.gaps and recorded > 0 and self.server_revision(recorded) != actual
        # No change has a revision in a gap, so such a value must not match any expected revision.
        return -actual if is_in_gap and descriptor.full_name.startswith(_KV) else recorded


def field_kind(descriptor: FieldDescriptor) -> str:
    """Return a name that the fields with the same kind of value share."""
    name: str = descriptor.full_name
    return COUNTER_FIELDS.get(name) or CHOSEN_FIELDS.get(name, name)


def _labeled_kind(label: str) -> str:
    return "cluster_id" if "cluster" in label else "member_id"


def _is_compactor_key(message: Message) -> bool:
    return getattr(message, "key", b"") == COMPACTOR_KEY.encode()


def _encoded(value: object) -> bytes:
    return str(value).encode()


def _sort_members(message: Message) -> None:
    """Sort the members in a response by their translated IDs.

    Servers list members in order of their actual IDs, and that order differs between clusters.
    """
    if "members" in message.DESCRIPTOR.fields_by_name:
        members = getattr(message, "members")  # noqa: B009  not every message has this field
        members.sort(key=lambda member: member.ID)


def _hex(value: int) -> str:
    return format(value % 2**64, "x")


def scalar_fields(message: Message) -> list[tuple[Message, FieldDescriptor, object]]:
    """Return ``(parent, field, value)`` for each scalar value in a protobuf message, including nested messages.

    ``parent`` is the message that directly contains the field. Map fields are skipped.
    """
    found: list[tuple[Message, FieldDescriptor, object]] = []
    for descriptor, value in message.ListFields():
        if descriptor.message_type is not None and descriptor.message_type.GetOptions().map_entry:
            continue
        for item in value if is_repeated(descriptor) else [value]:
            if descriptor.message_type is not None:
                found += scalar_fields(item)
            else:
                found.append((message, descriptor, item))
    return found


def _store(parent: Message, descriptor: FieldDescriptor, old: object, new: object) -> None:
    if is_repeated(descriptor):
        items = getattr(parent, descriptor.name)
        items[list(items).index(old)] = new
    else:
        setattr(parent, descriptor.name, new)
