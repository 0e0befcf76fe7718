"""Generates random requests, both valid and invalid, in protobuf text format."""

from __future__ import annotations

from typing import cast

from pyetcd.pb.rpc_pb2 import TxnRequest

from ..case_format.requests import puts_into_deleted_range
from ..case_format.text_format import parse
from .random_values import RandomValues

COMPARES = ["version", "create_revision", "mod_revision", "value", "lease"]
TARGETS = ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"]


def range_request(v: RandomValues, sorting: bool = True) -> str:
    """Generate a RangeRequest. If ``sorting`` is true, the request may have a sort order."""
    if sorting and v.chance(0.25):
        # Sort only the few keys that start with "k". When etcd sorts more than twelve keys, the order of keys with
        # equal sort values is unspecified.
        return f'key: "k" range_end: "l"{_sort(v)}{_range_options(v)}'
    text = f"key: {v.key()}"
    if v.chance(0.55):
        text += f" range_end: {v.range_end()}"
    return text + _range_options(v)


def _sort(v: RandomValues) -> str:
    order, target = v.random.choice([0, 1, 2, 2, 3 if v.chance(0.1) else 1]), v.random.choice([0, 1, 2, 3, 4])
    if v.chance(0.02):
        target = v.random.choice([5, -1])
    return f" sort_order: {order} sort_target: {target}"


def _range_options(v: RandomValues) -> str:
    text = v.number("limit", [1, 2, 3, 7, 8, 100, -1], 0.3)
    if v.chance(0.3):
        text += f" revision: {v.revision()}"
    text += v.flag("serializable", 0.2) + v.flag("keys_only", 0.15) + v.flag("count_only", 0.1)
    for name in ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"):
        if v.chance(0.05):
            text += f" {name}: {v.revision()}"
    return text


def put_request(v: RandomValues) -> str:
    text = f"key: {v.key()}"
    if v.chance(0.95):
        text += f" value: {v.value()}"
    if v.chance(0.15):
        text += f" lease: {v.lease()}"
    return text + v.flag("prev_kv", 0.25) + v.flag("ignore_value", 0.04) + v.flag("ignore_lease", 0.06)


def delete_request(v: RandomValues) -> str:
    text = f"key: {v.key()}"
    if v.chance(0.3):
        text += f" range_end: {v.range_end()}"
    return text + v.flag("prev_kv", 0.4)


def compare(v: RandomValues) -> str:
    at = v.random.randrange(5)
    text = f"key: {v.key()}"
    if v.chance(0.8):
        text += f" target: {TARGETS[at] if v.chance(0.98) else v.random.choice([5, -1])}"
    text += f" result: {v.random.choice(['EQUAL', 'GREATER', 'LESS', 'NOT_EQUAL'])}"
    member = COMPARES[at if v.chance(0.95) else v.random.randrange(5)]
    if v.chance(0.95):
        operand = v.value() if member == "value" else v.lease() if member == "lease" else str(_compared(v, member))
        text += f" {member}: {operand}"
    if v.chance(0.15):
        text += f" range_end: {v.range_end()}"
    return text


def _compared(v: RandomValues, member: str) -> int:
    return v.random.choice([0, 1, 1, 2, 3]) if member == "version" else max(0, v.revision())


def txn_request(v: RandomValues) -> str:
    """Generate a TxnRequest that cannot crash etcd, even if a compaction follows."""
    while True:
        text = _txn(v, 0)
        if not puts_into_deleted_range(cast(TxnRequest, parse(text, TxnRequest))):
            return text


def _txn(v: RandomValues, depth: int) -> str:
    parts = [f"compare {{ {compare(v)} }}" for _ in range(v.random.choice([0, 0, 1, 1, 2]))]
    for branch in ("success", "failure"):
        for _ in range(v.random.choice([0, 1, 1, 2, 3])):
            parts.append(f"{branch} {{ {operation(v, depth)} }}")
    return " ".join(parts)


def operation(v: RandomValues, depth: int) -> str:
    """Generate one operation of a transaction (a RequestOp). The operation is occasionally empty."""
    draw = v.random.random()
    if draw < 0.35:
        return f"request_range {{ {range_request(v)} }}"
    if draw < 0.75:
        return f"request_put {{ {put_request(v)} }}"
    if draw < 0.9:
        return f"request_delete_range {{ {delete_request(v)} }}"
    if draw < 0.99 and depth < 3:
        return f"request_txn {{ {_txn(v, depth + 1)} }}"
    return ""


def watch_create(v: RandomValues, start: int) -> str:
    text = f"key: {v.key()}" if v.chance(0.97) else ""
    if v.chance(0.6):
        text += f" range_end: {v.range_end()}"
    if start:
        text += f" start_revision: {start}"
    text += v.flag("prev_kv", 0.4) + v.flag("progress_notify", 0.2) + v.flag("fragment", 0.1)
    if v.chance(0.15):
        text += f" filters: {v.random.choice(['NOPUT', 'NODELETE', '5'])}"
    return text
