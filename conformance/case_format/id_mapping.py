"""Translate between the IDs and counters of the server under test and those in etcd's recorded responses.

The expected responses were recorded from a newly started etcd member. Another server can have different IDs. A server
that has already been used also starts at a higher revision, Raft term and log index. This module calls those three
values counters, and ``COUNTER_FIELDS`` lists the fields that hold them.

A counter's offset is the server's value minus the recorded value. The offset is added in requests and subtracted in
responses, so that the bytes can be compared exactly. For example, if the server starts at revision 101 instead of 1, a
request for revision 3 is sent as a request for revision 103. Revision 103 in the response is translated back to 3.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message
from pyetcd.pb.field_descriptors import is_repeated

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

OUT_OF_RANGE_REVISION = 2**62
"""Revisions from this value upward are deliberately out of range, and are not shifted."""

ELECTION_COUNTERS = ("raft_term", "raft_index")
"""Counters that grow with each election. A cluster can hold extra elections, so only their presence is compared."""

JSON_ELECTION_COUNTERS = re.compile(r'("(?:raft_?term|raftIndex|raftAppliedIndex)": ?)"[1-9]\d*"', re.IGNORECASE)
JSON_NAME = re.compile(r'("name": ?)"([^"]*)"')

SINGLE_NODE_TO_FIRST_MEMBER = "//localhost:", "//m1:"
"""The URL prefix of a single node, and the prefix of the first member that replaces it in a cluster."""

SMALL_IDS = range(1 << 16)
"""A server-chosen ID in this range can equal a revision or a TTL, so it is translated only in fields that hold IDs."""
HEX_DIGITS_MIN = 8
"""The minimum number of hexadecimal digits for a captured number to be searched for inside byte strings."""


@dataclass
class Variable:
    """A captured value that may differ between runs, such as a lease ID.

    The object holds both the recorded value and the value that the server under test returned.
    """

    recorded: int | str
    actual: int | str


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

    @property
    def has_offsets(self) -> bool:
        """Whether the server's revision or another counter has a nonzero offset from the expected value.

        If so, the server's hashes cannot match the expected hashes, because a hash includes revisions.
        """
        return bool(self.revision or self.raft_term or self.raft_index or self.auth_revision)

    @property
    def is_identity(self) -> bool:
        return not (self.has_offsets or self.variables or self.names or self.members) and (
            self.cluster_id,
            self.member_id,
        ) == (
            CLUSTER_ID,
            MEMBER_ID,
        )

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
        if self.has_offsets:
            _walk(message, self._to_server)
        if self.names:
            actual_names = {recorded: actual for actual, recorded in self.names.items()}
            for parent, descriptor, value in scalar_fields(message):
                if (
                    isinstance(value, str)
                    and (named := value.replace(*SINGLE_NODE_TO_FIRST_MEMBER) if self.members else value)
                    in actual_names
                ):
                    _store(parent, descriptor, value, actual_names[named])
        return message

    def translate_response(self, body: bytes, message_type: type[Message]) -> bytes:
        """Translate the IDs, revisions and other counters in a serialized response to the test case's values.

        If ``body`` cannot be parsed as ``message_type``, return ``body`` unchanged.
        """
        if self.is_identity:
            return body
        try:
            message = message_type.FromString(body)
        except DecodeError:
            return body
        _walk(message, self._to_recording)
        self._replace(message)
        if self.members:
            _sort_members(message)
        return message.SerializeToString()

    def translate_text(self, text: str) -> str:
        """Return ``text`` with server-specific values replaced by the values that the test case expects.

        ``text`` is a JSON body or a status message. The method replaces IDs, member names and the values of the test
        case's variables, such as a lease ID.
        """
        for actual, recorded in self._text_replacements():
            text = text.replace(actual, recorded)
        return self._translate_cluster_json(text) if self.members else text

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

    def _text_replacements(self) -> list[tuple[str, str]]:
        pairs = [(str(self.cluster_id), str(CLUSTER_ID)), (str(self.member_id), str(MEMBER_ID))]
        pairs = [pair for pair in pairs if pair[0] != "0"]  # the server does not report IDs
        pairs += [(str(id), str(recorded)) for id, recorded in self.members.items()]
        for variable in self.variables.values():
            if isinstance(variable.actual, int) and variable.actual in SMALL_IDS:
                continue
            pairs.append((str(variable.actual), str(variable.recorded)))
            if isinstance(variable.actual, int) and len(_hex(variable.actual)) >= HEX_DIGITS_MIN:
                pairs.append((_hex(variable.actual), _hex(int(variable.recorded))))
        return [pair for pair in pairs if pair[0] != pair[1] and pair[0]]

    def _to_server(self, kind: str, value: int) -> int:
        return value + self.revision if kind == "revision" and 0 < value < OUT_OF_RANGE_REVISION else value

    def _to_recording(self, kind: str, value: int) -> int:
        if kind == "cluster_id":
            return CLUSTER_ID if value == self.cluster_id else value
        if kind == "member_id":
            return self.members.get(value, MEMBER_ID if value == self.member_id else value)
        if self.members and kind in ELECTION_COUNTERS:
            return min(value, 1)
        return value - int(getattr(self, kind)) if value > 0 else value

    def _replace(self, message: Message) -> None:
        numbers = {v.actual: v.recorded for v in self.variables.values() if isinstance(v.actual, int)}
        texts = self._text_replacements()
        for parent, descriptor, value in scalar_fields(message):
            if isinstance(value, bool):
                continue
            if isinstance(value, int):
                is_id = value not in SMALL_IDS or descriptor.name.lower().endswith(("id", "lease"))
                new: object = numbers.get(value, value) if is_id else value
            elif isinstance(value, bytes):
                changed = value
                for actual, recorded in texts:
                    changed = changed.replace(actual.encode(), recorded.encode())
                new = changed
            else:
                new = self.names.get(str(value)) or self.translate_text(str(value))
            if new != value:
                _store(parent, descriptor, value, new)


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


def _walk(message: Message, change: Callable[[str, int], int]) -> None:
    for parent, descriptor, value in scalar_fields(message):
        kind = COUNTER_FIELDS.get(descriptor.full_name)
        if kind is not None and isinstance(value, int):
            new = change(kind, value)
            if new != value:
                _store(parent, descriptor, value, new)
