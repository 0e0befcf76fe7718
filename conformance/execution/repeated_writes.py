"""Check the responses of a ``fill`` step, whose case records only the last one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from pyetcd.pb.rpc_pb2 import PutRequest

from ..case_format.compare import Difference
from ..response_checker import malformed_fields


def fill_differences(calls: Sequence[tuple[Any, Any]]) -> Iterator[Difference]:
    """Yield the wrong fields in a series of puts or transactions, which has pairs of a request and its response."""
    previous = None
    for request, response in calls:
        yield from malformed_fields(request, response)
        kinds = {"request_put"}
        if not isinstance(request, PutRequest):
            kinds = {
                each.WhichOneof("request") for each in (request.success if response.succeeded else request.failure)
            }
        is_known = "request_put" in kinds or kinds <= {"request_range"}
        step, expected = response.header.revision - (previous or 0), int("request_put" in kinds)
        if previous is not None and is_known and step != expected:
            yield Difference("header.revision", f"an increase by {expected}", f"an increase by {step}")
        previous = response.header.revision
