"""The RPCs whose messages a recording can contain."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from google.protobuf.descriptor_pb2 import FileDescriptorProto

from pyetcd.pb import election_pb2, health_pb2, lock_pb2, rpc_pb2


class MessageTypes(NamedTuple):
    """The request class and response class of an RPC.

    ``is_streaming`` is true if the client, the server or both send a stream of messages.
    """

    request: Any
    response: Any
    is_streaming: bool


def _methods(module: Any) -> dict[str, MessageTypes]:
    file = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
    return {
        f"/{file.package}.{service.name}/{method.name}": MessageTypes(
            getattr(module, method.input_type.rpartition(".")[2]),
            getattr(module, method.output_type.rpartition(".")[2]),
            method.client_streaming or method.server_streaming,
        )
        for service in file.service
        for method in service.method
    }


METHODS: Final = _methods(rpc_pb2) | _methods(lock_pb2) | _methods(election_pb2) | _methods(health_pb2)
"""Every RPC, by its gRPC path."""
