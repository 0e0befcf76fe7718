"""Decodes request bytes into messages, and fails invalid requests with the same errors as grpc-go."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar

from google.protobuf.message import DecodeError, Message

from pyetcd.pb.utf8_errors import is_invalid_string
from pyetcd.pb.varint_overflow import overflows
from pyetcd.transport.http2.grpc_method import Code

if TYPE_CHECKING:
    from pyetcd.transport.http2.call_interface import Call

M = TypeVar("M", bound=Message)
UNARY: Final = "grpc: error unmarshalling request: "
STREAM: Final = "grpc: failed to unmarshal the received message: "
# protobuf-go puts a normal or a nonbreaking space after the colon, depending on the build.
WIRE_FORMAT: Final = "proto:\u00a0cannot parse invalid wire-format data"
BAD_STRING: Final = "string field contains invalid UTF-8"


def decode(call: Call, kind: type[M], body: bytes, prefix: str = UNARY) -> M | None:
    """Decode ``body`` as a message of class ``kind``. If decoding fails, fail the call and return None."""
    try:
        message = kind.FromString(body)
    except (DecodeError, UnicodeDecodeError) as error:  # pure-Python protobuf can raise either
        call.fail(Code.INTERNAL, prefix + (BAD_STRING if is_invalid_string(error, body, kind) else WIRE_FORMAT))
        return None
    if overflows(body, kind):
        call.fail(Code.INTERNAL, prefix + WIRE_FORMAT)
        return None
    return message
