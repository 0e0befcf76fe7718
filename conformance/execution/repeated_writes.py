"""Check the responses of a ``fill`` step, whose case records only the last one."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from pyetcd.pb.rpc_pb2 import PutRequest

from ..case_format.compare import Difference
from ..response_checker import malformed_fields


def fill_differences(calls: Sequence[tuple[Any, Any]], without_gaps: Callable[[int], int]) -> Iterator[Difference]:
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
        step = without_gaps(response.header.revision) - without_gaps(previous or 0)
        expected = int("request_put" in kinds)
        if previous is not None and is_known and step != expected:
            note = f" (from {previous} to {response.header.revision})"
            yield Difference("header.revision", f"an increase by {expected}", f"an increase by {step}", note)
        previous = response.header.revision
