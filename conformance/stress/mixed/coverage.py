"""The coverage table: the pairs of requests that must overlap, and the classes of arguments that must occur."""

from itertools import combinations_with_replacement
from typing import NamedTuple

from ...terminal import pluralize

SHOWN_CELLS = 10

KUBERNETES_REQUESTS = {
    "get": 6, "list": 6, "old read": 6, "count": 2, "streamed list": 3,
    "create": 10, "update": 16, "conditional delete": 8,
    "compaction": 3, "compactor's transaction": 2, "lease grant": 0.5, "status": 0.2,
    "watch creation": 4, "watch cancellation": 1, "progress request": 3,
}  # fmt: skip
"""The kinds of request, with their shares of the pairs that the table does not dictate."""
FULL_REQUESTS = KUBERNETES_REQUESTS | {
    "create": 4, "update": 6, "conditional delete": 3, "lease grant": 2,
    "put": 8, "leased put": 6, "delete": 5, "transaction": 12, "read-only transaction": 5,
    "lease revocation": 2, "lease renewal": 1, "lease lookup": 2, "lease list": 0.5,
}  # fmt: skip

TARGETS, RESULTS = ("MOD", "CREATE", "VERSION", "VALUE", "LEASE"), ("EQUAL", "NOT_EQUAL", "LESS", "GREATER")
SORT_TARGETS = ("KEY", "VERSION", "CREATE", "MOD", "VALUE")
FILTERS = ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")
_REVISIONS = ("earlier header", "latest header", "put", "deletion", "compacted", "below the compacted", "from an error")

KUBERNETES_ARGUMENTS: dict[str, tuple[str, ...]] = {
    "read revision": (*_REVISIONS, "future"),
    "watch start": ("next", *_REVISIONS, "future"),
    "compaction revision": (*_REVISIONS, "above the compacted"),
    "compared revision": ("current", "deletion", "earlier put", "earlier deletion", "creation", "header", "other key"),
    "list span": ("all keys", "namespace", "continuation"),
    "watch span": ("all keys", "namespace", "key"),
    "limit": ("none", "one", "number of keys", "above the number of keys"),
    "count option": ("count only", "keys only"),
    "value": ("short", "large", "binary", "unchanged"),
    "lease of a write": ("none", "granted"),
    "watch option": ("progress_notify", "none"),
    "read and watch at a compacted": ("deletion", "put"),
    "behind a stalled reader": ("watch creation", "watch cancellation", "progress request", "compaction"),
    "behind a slow reader": ("compaction",),
    "outcome": ("failed comparison", "compacted read", "compacted watcher", "progress notification", "lease expiry"),
}
"""The first class of an argument is the ordinary one."""
_ONLY_FULL: dict[str, tuple[str, ...]] = {
    "read revision": ("negative",),
    "watch start": ("zero",),
    "compaction revision": ("future",),
    "compaction option": ("none", "physical"),
    "comparison": tuple(f"{target} {result}" for target in TARGETS for result in RESULTS),
    "compared span": ("key", "namespace"),
    "compared revision": ("zero", "future", "negative"),
    "compared version": ("current", "previous", "next", "zero"),
    "compared value": ("current", "earlier", "empty"),
    "compared lease": ("current", "granted", "zero"),
    "operation": ("put", "get", "list", "old read", "delete", "range delete", "repeated delete", "nested transaction"),
    "list span": ("between keys", "empty interval"),
    "delete span": ("key", "namespace", "between keys", "empty interval"),
    "limit": ("negative",),
    "read option": ("none", "serializable", *FILTERS, *(f"sort by {target}" for target in SORT_TARGETS)),
    "value": ("empty",),
    "put option": ("prev_kv", "none", "ignore_value", "ignore_lease"),
    "delete option": ("prev_kv", "none"),
    "lease": ("granted", "revoked", "unknown"),
    "lease ID": ("chosen by the server", "new", "granted", "revoked"),
    "watch option": ("without prev_kv", "NOPUT", "NODELETE"),
}
FULL_ARGUMENTS = {
    name: (*KUBERNETES_ARGUMENTS.get(name, ()), *_ONLY_FULL.get(name, ())) for name in KUBERNETES_ARGUMENTS | _ONLY_FULL
}


class Overlap(NamedTuple):
    """Two requests for the same key and lease were in flight together."""

    first: str
    second: str

    def __str__(self) -> str:
        return f"{self.first} during {self.second}"


class Argument(NamedTuple):
    """The server answered a request with an argument of this class."""

    name: str
    choice: str

    @property
    def needs_compaction(self) -> bool:
        return "compact" in str(self) or self.choice == "from an error"

    def __str__(self) -> str:
        return f"{self.name}: {self.choice}"


type Cell = Overlap | Argument


class Coverage:
    """The cells of one profile's table that are still empty. Threads may share it.

    Attributes:
        requests: The kinds of request that may be sent, with their weights.
    """

    def __init__(self, kubernetes: bool) -> None:
        self.requests = dict(KUBERNETES_REQUESTS if kubernetes else FULL_REQUESTS)
        self.arguments = KUBERNETES_ARGUMENTS if kubernetes else FULL_ARGUMENTS
        overlaps = [Overlap(*pair) for pair in combinations_with_replacement(self.requests, 2)]
        arguments = [Argument(name, choice) for name, choices in self.arguments.items() for choice in choices]
        self._empty: dict[Cell, None] = dict.fromkeys([*overlaps, *arguments])
        self.size = len(self._empty)

    def __contains__(self, cell: Cell) -> bool:
        return cell not in self._empty

    def fill(self, *cells: Cell) -> None:
        for cell in cells:
            self._empty.pop(cell, None)

    def fill_overlap(self, first: str, second: str) -> None:
        self.fill(Overlap(first, second), Overlap(second, first))

    def exclude(self, kind: str) -> None:
        """Stop sending a kind of request. Its cells stay empty."""
        self.requests = {name: weight for name, weight in self.requests.items() if name != kind}

    def empty_cells(self) -> list[Cell]:
        return list(self._empty)

    def open_overlaps(self) -> list[Overlap]:
        """Return the empty pairs whose requests may be sent."""
        kinds = self.requests
        return [each for each in self.empty_cells() if isinstance(each, Overlap) and kinds.keys() >= set(each)]

    def open_cells(self) -> list[Cell]:
        """Return the empty cells that a longer run can fill."""
        is_compacting = "compaction" in self.requests
        arguments = (each for each in self.empty_cells() if isinstance(each, Argument))
        return [*self.open_overlaps(), *(each for each in arguments if is_compacting or not each.needs_compaction)]

    def describe_missed(self) -> list[str]:
        """Name the empty cells. The cells of a request that was not sent are one entry."""
        pairs = [each for each in self.empty_cells() if isinstance(each, Overlap)]
        unsent = dict.fromkeys(kind for pair in pairs for kind in pair if kind not in self.requests)
        return [*(f"{kind} during any request" for kind in unsent), *map(str, self.open_cells())]


def describe_missed_cells(cells: list[str], limit: int | None = SHOWN_CELLS, listed_in: str = "") -> str:
    """Return a paragraph about the situations that the stress test did not reach, or an empty string.

    ``listed_in`` names the reports that also have the cells beyond ``limit``.
    """
    if not cells:
        return ""
    shown = cells[:limit]
    if hidden := len(cells) - len(shown):
        shown.append(f"and {hidden} more" + (listed_in and f", which {listed_in} list"))
    return (
        f"The stress test did not reach {pluralize(len(cells), 'situation')}, which does not fail the run: "
        f"{'; '.join(shown)}."
    )
