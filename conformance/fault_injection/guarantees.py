"""The consistency, durability, watch and lease guarantees that the fault-injection test checks."""

from __future__ import annotations

from typing import NamedTuple

from ..response_checker import WELL_FORMED
from ..stress.violations import ERROR_FREE

DURABLE, CONSISTENT, LINEARIZABLE, RELIABLE, STARTS = "durable", "consistent", "linearizable", "reliable", "starts"
LEASE_TTL, LEASE_REVOKED, LEASE_FOUND, LEASE_EXPIRES = "lease_ttl", "lease_revoked", "lease_found", "lease_expires"
MUTUAL_EXCLUSION = "mutual_exclusion"
LEASE_DESCRIPTIONS = {
    LEASE_TTL: "a lease lasts at least its TTL, measured from when the last acknowledged renewal was sent",
    LEASE_REVOKED: "a revoked or expired lease cannot be renewed",
    LEASE_FOUND: "a live lease is never reported as not found",
    LEASE_EXPIRES: "a lease that is not renewed expires",
    MUTUAL_EXCLUSION: "two clients never hold the same lock at the same time",
}
DESCRIPTIONS = {
    DURABLE: "acknowledged writes survive a crash",
    CONSISTENT: "all members have the same revisions and data",
    LINEARIZABLE: "each request takes effect at a single instant between its start and its response",
    "log": "the version, create revision and previous value in each event match the earlier events",
    STARTS: "a member recovers from each fault and never exits unexpectedly",
    ERROR_FREE: "no request fails without a fault, except for timeouts and overload",
    WELL_FORMED: "the fields of a response agree with its request and with each other",
    "ordered": "a watch delivers events in revision order",
    "unique": "a watch delivers no event twice",
    "atomic": "a watch delivers all events of a revision in one response",
    RELIABLE: "a watch delivers exactly the events that occurred",
    "resumable": "a resumed watch misses no event",
    "bookmarkable": "a watch sends progress notifications, each only after all events up to its revision",
    "filtered": "a watch delivers only the requested events",
    "prev_kv": "the prev_kv of a watch event is the key-value pair from before the change",
    "is_create": "a put event distinguishes a new key from an updated key",
    **LEASE_DESCRIPTIONS,
}


class BrokenGuarantee(NamedTuple):
    """A violated guarantee, and a description of what was observed."""

    guarantee: str
    message: str


class Violated(Exception):
    """The exception that ends a test round early because a guarantee was violated."""

    def __init__(self, guarantee: str, message: str) -> None:
        super().__init__(message)
        self.broken = BrokenGuarantee(guarantee, message)
