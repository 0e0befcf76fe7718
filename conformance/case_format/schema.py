"""List etcd's RPCs from the protobuf descriptors, with their paths, streaming types and message classes."""

from __future__ import annotations

from dataclasses import dataclass

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from pyetcd.pb import election_pb2, health_pb2, lock_pb2, rpc_pb2


@dataclass(frozen=True, slots=True)
class Rpc:
    """One gRPC method of etcd. ``name`` is the short form that test cases use, such as ``KV.Range``."""

    name: str
    path: str
    request: type[Message]
    response: type[Message]
    client_streams: bool
    server_streams: bool

    @property
    def unary(self) -> bool:
        return not (self.client_streams or self.server_streams)


def _rpcs() -> dict[str, Rpc]:
    found = {}
    for module in (rpc_pb2, lock_pb2, election_pb2, health_pb2):
        for service in module.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                name = f"{service.name}.{method.name}"
                found[name] = Rpc(
                    name,
                    f"/{service.full_name}/{method.name}",
                    GetMessageClass(method.input_type),
                    GetMessageClass(method.output_type),
                    bool(method.client_streaming),
                    bool(method.server_streaming),
                )
    return found


RPCS: dict[str, Rpc] = _rpcs()


def rpc_for(name: str) -> Rpc:
    """Return the RPC with a short name such as ``KV.Range``. Raises KeyError if there is no such RPC.

    ``name`` can also be any gRPC path that starts with ``/``. The result is then a unary RPC with that path.

    >>> rpc_for("KV.Range").path
    '/etcdserverpb.KV/Range'
    """
    if name.startswith("/"):
        return Rpc(name, name, rpc_pb2.StatusRequest, rpc_pb2.StatusRequest, False, False)
    if name not in RPCS:
        raise KeyError(f"unknown RPC {name}")
    return RPCS[name]
