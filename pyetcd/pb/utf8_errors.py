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
    """Return whether parsing ``body`` as a message of class ``kind`` raised ``error`` because of invalid UTF-8.

    Early protobuf versions use the same error text for all decoding errors. With those versions, this function checks
    the top-level string fields of ``body`` itself. That is sufficient, because etcd's requests have no nested string
    fields.
    """
    if _ERRORS_NAME_THEIR_CAUSE:
        return _names_invalid_strings(error)
    numbers = [field.number for field in kind.DESCRIPTOR.fields if field.type == FieldDescriptor.TYPE_STRING]
    try:
        for text in submessages(memoryview(body), *numbers) if numbers else ():
            str(text, "utf-8")
    except DecodeError:
        return False
    except UnicodeDecodeError:
        return True
    return False
