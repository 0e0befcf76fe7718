"""The records of a history, which lists what an application did and observed.

The application waits for each response, so the order of the records is the order in real time. Concurrent writes have
different keys, and are recorded in the order of their revisions. Times are monotonic seconds.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple


class Item(NamedTuple):
    """A key's value and metadata."""

    value: str
    lease: int = 0
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0


class WatchEvent(NamedTuple):
    revision: int
    key: str
    value: str | None


@dataclass(frozen=True)
class Write:
    """A transaction that was not refused. The value None deletes a key.

    Without a ``revision``, the outcome is unknown, and the transaction can take effect at any later time.
    """

    changes: dict[str, str | None]
    revision: int | None
    lease: int = 0


@dataclass(frozen=True)
class Read:
    """A linearizable read of all of the application's keys."""

    items: dict[str, Item]
    revision: int
    answered_at: float = 0.0


@dataclass(frozen=True)
class Comparison:
    """The condition of a compare-and-swap, which used the revision at which ``key`` had received ``value``."""

    key: str
    value: str
    revision: int
    succeeded: bool


@dataclass(frozen=True)
class Conflict:
    """A compare-and-swap failed, although it used the revisions and the version from the latest Read."""

    key: str


@dataclass(frozen=True)
class Watch:
    """A watch from the Read at the history index ``after`` to the latest Write. No ``events`` means "compacted"."""

    after: int
    events: list[WatchEvent] | None


@dataclass(frozen=True)
class Compaction:
    revision: int


@dataclass(frozen=True)
class Renewal:
    """The grant or renewal of a lease. A ``ttl`` of 0 means that the cluster does not have the lease."""

    lease: int
    ttl: int
    sent_at: float = 0.0
    answered_at: float = 0.0


@dataclass(frozen=True)
class RemainingTtl:
    lease: int
    seconds: int
    answered_at: float


@dataclass(frozen=True)
class LeaseEnd:
    """The application has revoked the lease, or has waited for its expiry for much longer than the TTL."""

    lease: int


@dataclass(frozen=True)
class Acquisition:
    """The candidate with this lease was told that it holds a lock or leads an election, until the lease ends."""

    lock: str
    lease: int
    evidence: str = ""


@dataclass(frozen=True)
class Switch:
    """Another cluster became the primary. ``exact`` means that the command reported equal revision numbers."""

    exact: bool
    must_be_exact: bool = False  # whether the run has done nothing that can end lockstep


@dataclass(frozen=True)
class ClientRestart:
    """The application has forgotten all revisions."""


@dataclass(frozen=True)
class WriteProbe:
    """The clusters that accepted a write after a command had ended."""

    primary: str
    accepting: list[str]


@dataclass(frozen=True)
class Unowned:
    """The current contents of something that the migration does not own."""

    name: str
    contents: object


@dataclass(frozen=True)
class ForeignValues:
    """The keys and values that another client wrote to the destination, and that replication will replace."""

    pairs: list[tuple[str, str]]


@dataclass(frozen=True)
class SavedValues:
    """The keys and values in replaced.jsonl, after replication has caught up."""

    pairs: list[tuple[str, str]]


@dataclass(frozen=True)
class HealthyPeriod:
    """Whether replication was in lockstep before and after a period without faults."""

    before: bool
    after: bool


@dataclass(frozen=True)
class MirrorRead:
    """A mirror served a local read after a rollback out of lockstep, which had ended at ``rolled_back_at``."""

    revision: int
    rolled_back_at: int


@dataclass(frozen=True)
class Route:
    """The side to which the migration's commands have sent the clients, or None if the clients are still held."""

    primary: str
    routed: str | None


@dataclass(frozen=True)
class HeldRequests:
    """The calls that failed during a healthy switch with held clients."""

    errors: list[str]


@dataclass(frozen=True)
class UnfencedClient:
    """A command ran while a client was active that the fence cannot stop."""

    command: str
    refused: bool


@dataclass(frozen=True)
class UnansweredWrites:
    """A command ran while a relay held writes to an unreachable member."""

    command: str
    refused: bool


@dataclass(frozen=True)
class ClientHistory:
    """The history of a client that ran during the latest Switch, and used only the keys under ``prefix``."""

    prefix: str
    records: list[Record]


Record = (
    Write | Read | Comparison | Conflict | Watch | Compaction | Renewal | RemainingTtl | LeaseEnd | Acquisition | Switch
    | ClientRestart | WriteProbe | Unowned | MirrorRead | Route | HeldRequests | UnfencedClient | ClientHistory
    | HealthyPeriod | ForeignValues | SavedValues | UnansweredWrites
)  # fmt: skip
