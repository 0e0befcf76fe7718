"""Track what a test run creates on a server, so that the cleanup does not delete other clients' data."""

from __future__ import annotations

import re
from base64 import b64encode
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

from google.protobuf.message import DecodeError
from pyetcd.pb.election_pb2 import CampaignRequest, ProclaimRequest, ResignRequest
from pyetcd.pb.lock_pb2 import LockRequest
from pyetcd.pb.rpc_pb2 import LeaseGrantRequest, LeaseGrantResponse

from ...case_format.case import Outcome, Step, StepKind
from ...case_format.id_mapping import scalar_fields
from ...case_format.requests import decode_request
from ..cleanup import SEPARATOR

KEY, DELETED_RANGE = "etcdserverpb.PutRequest.key", "etcdserverpb.DeleteRangeRequest.range_end"
USER, ROLE = "etcdserverpb.AuthUserAddRequest.name", "etcdserverpb.AuthRoleAddRequest.name"
SESSION_TTL = 60  # The server grants such a lease for a lock or election request that has none.
SERVER_CHOSEN_ID = re.compile(rb"[0-9a-f]{12,16}")


class CreatedResources:
    """The keys, leases, users and roles that one test case has tried to create, whether or not it succeeded.

    Attributes:
        unnamed_leases: The number of leases whose server-chosen ID no response has shown, by TTL.
        deletes_range: Whether the latest step can delete keys that it does not name.
    """

    def __init__(self, is_granted: Callable[[int, LeaseGrantResponse], bool] = lambda *_: True) -> None:
        self._is_granted = is_granted
        self.users: set[str] = set()
        self.roles: set[str] = set()
        self.keys = {SEPARATOR}
        self.leases: set[int] = set()
        self.unnamed_leases: Counter[int] = Counter()
        self.deletes_range = False
        self._lock_names: set[bytes] = set()
        self._malformed_puts: list[str] = []

    def record(self, step: Step) -> None:
        """Record the keys, leases, users and roles that ``step`` may create on the server."""
        self.deletes_range = False
        for each in step.expand():
            self._record_request(each)

    def _record_request(self, step: Step) -> None:
        rpc, request = decode_request(step)
        if request is None:  # the server may still be able to parse these bytes
            if rpc is not None and rpc.name in ("KV.Put", "KV.Txn"):
                self._malformed_puts.append(step.request)
            return
        if isinstance(request, LockRequest | CampaignRequest):  # these put a key under the name
            self._lock_names.add(request.name)
            self.unnamed_leases[SESSION_TTL] += not request.lease
        elif isinstance(request, ProclaimRequest | ResignRequest) and request.HasField("leader"):
            self.keys.add(request.leader.key)
            self.unnamed_leases[SESSION_TTL] += not request.leader.lease
        elif isinstance(request, LeaseGrantRequest):
            self.leases.add(request.ID)
            self.unnamed_leases[request.TTL] += not request.ID
        for _, field, value in scalar_fields(request):
            self.deletes_range |= field.full_name == DELETED_RANGE
            if isinstance(value, bytes) and field.full_name == KEY:
                self.keys.add(value)
            elif field.full_name in (USER, ROLE):
                (self.users if field.full_name == USER else self.roles).add(str(value))

    def record_response(self, step: Step, outcome: Outcome) -> None:
        """Record the ID that the server has chosen for a lease."""
        if step.kind is StepKind.CALL and step.method == "Lease.LeaseGrant" and outcome.responses:
            _, request = decode_request(step)
            with suppress(DecodeError):
                response = LeaseGrantResponse.FromString(outcome.responses[0].body or b"")
                if not isinstance(request, LeaseGrantRequest):
                    self.leases.add(response.ID)
                elif not request.ID:
                    self.record_grant(request.TTL, response)

    def record_grant(self, ttl: int, response: LeaseGrantResponse) -> None:
        """Name one of the unnamed leases, unless the server has returned an ID that is not that of the new lease."""
        if response.ID and self._is_granted(ttl, response):
            self.leases.add(response.ID)
            self.unnamed_leases[ttl] -= 1  # Any other lease with this TTL belongs to another client.

    def has(self, key: bytes) -> bool:
        """Return whether the test case may have created this key."""
        return key in self.keys or self._is_lock_key(key) or self._is_in_malformed_put(key)

    def _is_lock_key(self, key: bytes) -> bool:
        name, slash, lease = key.rpartition(b"/")
        if not slash or name not in self._lock_names:
            return False
        is_unnamed = self.unnamed_leases.total() > 0 and SERVER_CHOSEN_ID.fullmatch(lease) is not None
        return is_unnamed or any(lease == b"%x" % each for each in self.leases)

    def _is_in_malformed_put(self, key: bytes) -> bool:
        encodings = key.hex(), '"' + b64encode(key).decode().rstrip("=")
        return any(each in request for request in self._malformed_puts for each in encodings)
