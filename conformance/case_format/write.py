"""Generate the text of a test case file from the original steps and the newly recorded responses."""

from __future__ import annotations

import json

from google.protobuf.message import DecodeError, Message

from .case import RECORDED_KINDS, Case, Outcome, ResponseMessage, Step, StepKind
from .schema import rpc_for
from .text_format import format_message

HEX_WIDTH = 116


def render(case: Case) -> str:
    """Return the contents of the file for a test case, including the recorded responses."""
    lines = list(case.preamble)
    opened: dict[str, str] = {}
    for step in case.steps:
        if step.kind is StepKind.OPEN:
            opened[step.name] = step.method
        lines += step.leading_lines + _source(step)
        if step.kind in RECORDED_KINDS and step.outcome is not None:
            lines += render_outcome(step.outcome, step.method or opened[step.name])
    return "\n".join(lines + case.trailing_lines) + "\n"


def _source(step: Step) -> list[str]:
    lines = []
    for line in step.source:
        name = line.split("capture ", 1)[-1].split(" ")[0].lstrip("$")
        known = line.lstrip().startswith("capture ") and name in step.captured
        lines.append(f"{line} was {json.dumps(step.captured[name])}" if known else line)
    return lines


def render_outcome(outcome: Outcome, method: str) -> list[str]:
    """Return the lines of a case file that record the responses and the status of a step.

    If the step had no response and no status, return the line ``! nothing``. That line distinguishes the step from a
    step that has not been recorded yet.
    """
    lines = []
    for response in outcome.responses:
        lines += _render_response(response, method)
    if outcome.status is not None:
        text = outcome.status.text
        lines.append(
            f"! {outcome.status.code}" + (f" {json.dumps(text, ensure_ascii=False)}" if text is not None else "")
        )
    return lines or ["! nothing"]


def _render_response(response: ResponseMessage, method: str) -> list[str]:
    if response.body is None:
        return [f"> ({response.size} bytes)", f"= sha256:{response.digest}"]
    plain = " " in method or (method == "Maintenance.Snapshot" and response.body[:1].isalnum())
    text = _http(response.body) if plain else describe(response.body, rpc_for(method).response)
    text_lines = [f"> {text.splitlines()[0]}" if text else ">", *text.splitlines()[1:]]
    digits = response.body.hex()
    rows = [digits[at : at + HEX_WIDTH] for at in range(0, len(digits), HEX_WIDTH)] or [""]
    return text_lines + ["= " + rows[0]] + ["  " + row for row in rows[1:]]


def _http(body: bytes) -> str:
    rows = [row.rstrip() for row in body.decode("utf-8", "backslashreplace").splitlines() if row.strip()]
    return "\n".join([rows[0]] + ["  " + row for row in rows[1:]])


def describe(body: bytes, message_type: type[Message]) -> str:
    """Return a message in text format, or a placeholder if it cannot be decoded."""
    try:
        return format_message(message_type.FromString(body))
    except DecodeError:
        return "(not a message)"
