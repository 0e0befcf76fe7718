"""Maps each path of the JSON gateway to its gRPC method and to its request and response types."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from google.protobuf.descriptor import FileDescriptor

from pyetcd.api.http.json_gateway.message_schema import MessageSchema, schema
from pyetcd.pb import election_pb2, lock_pb2, rpc_pb2
from pyetcd.pb.gateway_url_paths import GATEWAY_PATHS
from pyetcd.transport.http2.grpc_method import Method

_FILES: tuple[FileDescriptor, ...] = (rpc_pb2.DESCRIPTOR, lock_pb2.DESCRIPTOR, election_pb2.DESCRIPTOR)


class Route(NamedTuple):
    method: Method
    request: MessageSchema
    response: MessageSchema


def routes(methods: Mapping[bytes, Method]) -> dict[str, Route]:
    """Return the gateway's routes by URL path. A gRPC method that the server does not serve has no route."""
    services = {service.full_name: service for file in _FILES for service in file.services_by_name.values()}
    found: dict[str, Route] = {}
    for url_path, grpc_path in GATEWAY_PATHS.items():
        method = methods.get(grpc_path.encode())
        if method is None:
            continue
        _, service_name, method_name = grpc_path.split("/")
        described = services[service_name].methods_by_name[method_name]
        found[url_path] = Route(method, schema(described.input_type), schema(described.output_type))
    return found
