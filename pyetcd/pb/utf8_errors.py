"""Tells invalid UTF-8 apart from other decoding errors, in every supported protobuf version and implementation."""

from __future__ import annotations

from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError

from pyetcd.pb.nesting_limit import submessages
from pyetcd.pb.rpc_pb2 import AuthRoleAddRequest


def _names_invalid_strings(error: Exception) -> bool:
    return "utf-8" in str(error).lower()


def _errors_name_their_cause() -> bool:
    try:
        AuthRoleAddRequest.FromString(b"\n\x01\xff")
    except (DecodeError, UnicodeDecodeError) as error:
        return _names_invalid_strings(error)
    return False


_ERRORS_NAME_THEIR_CAUSE: Final = _errors_name_their_cause()


def is_invalid_string(error: Exception, body: bytes, kind: Any) -> bool:
    """Return whether the protobuf parsing error ``error`` was caused by invalid UTF-8 in a string field.

    ``body`` is the data that could not be parsed, and ``kind`` is its message class.
    """
    if _ERRORS_NAME_THEIR_CAUSE:
        return _names_invalid_strings(error)
    # Early protobuf versions use the same text for all decoding errors, so decode the string fields here. Top-level
    # fields are enough, because etcd's requests have no nested string fields.
    numbers = [field.number for field in kind.DESCRIPTOR.fields if field.type == FieldDescriptor.TYPE_STRING]
    try:
        for text in submessages(memoryview(body), *numbers) if numbers else ():
            str(text, "utf-8")
    except DecodeError:
        return False
    except UnicodeDecodeError:
        return True
    return False
