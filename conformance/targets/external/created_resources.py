"""Track what a test run creates on a server, so that the cleanup does not delete other clients' data."""

from __future__ import annotations

from pyetcd.pb.election_pb2 import CampaignRequest
from pyetcd.pb.lock_pb2 import LockRequest

from ...case_format.case import Step
from ...case_format.id_mapping import scalar_fields
from ...case_format.requests import decode_request
from ..cleanup import SEPARATOR

KEY = "etcdserverpb.PutRequest.key"
USER, ROLE = "etcdserverpb.AuthUserAddRequest.name", "etcdserverpb.AuthRoleAddRequest.name"


class CreatedResources:
    """The keys, users and roles that the test has tried to create on the server, whether or not it succeeded."""

    def __init__(self) -> None:
        self.users: set[str] = set()
        self.roles: set[str] = set()
        self._keys = {SEPARATOR}
        self._prefixes: set[bytes] = set()
        self._any_key = False

    def record(self, step: Step) -> None:
        """Record the keys, users and roles that ``step`` may create on the server."""
        rpc, request = decode_request(step)
        if request is None:  # the server may still be able to parse these bytes
            self._any_key = self._any_key or (rpc is not None and rpc.name == "KV.Put")
            return
        if isinstance(request, LockRequest | CampaignRequest):  # these put a key under the name
            self._prefixes.add(request.name + b"/")
        for _, field, value in scalar_fields(request):
            if isinstance(value, bytes) and field.full_name == KEY:
                self._record_key(value)
            elif field.full_name in (USER, ROLE):
                (self.users if field.full_name == USER else self.roles).add(str(value))

    def _record_key(self, key: bytes) -> None:
        """Remember that the test may have created ``key``.

        A ``fill`` step writes many keys from a template such as ``k{i}``. For a template, remember the prefix before
        the placeholder.
        """
        prefix, row, _ = key.partition(b"{i")
        (self._prefixes if row else self._keys).add(prefix)

    def has(self, key: bytes) -> bool:
        """Return whether the test run may have created this key."""
        return self._any_key or key in self._keys or any(key.startswith(prefix) for prefix in self._prefixes)
