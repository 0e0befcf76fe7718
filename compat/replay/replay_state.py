"""Tracks the current state of the server under test while recorded traffic is replayed."""

from __future__ import annotations

from dataclasses import dataclass, field

from pyetcd.conformance.case_format.compare import Difference

from .plan.steps import Undecided

VALUES_LOST = Undecided("the server under test rejected an earlier write, so its data differs from the recording")
AUTH_UNKNOWN = Undecided(
    "the user's permissions are unknown, because a change to users or roles ran concurrently with the request or was "
    "not recorded"
)


class ReplayStopped(Exception):
    """The replay cannot continue. The message says why."""


@dataclass(slots=True)
class ReplayState:
    """The current state of the server under test, and the settings that all components of a replay share.

    Attributes:
        revision: The revision of the server under test.
        compacted: The compact revision of the server under test.
        last_compaction: The highest compact revision in the entire recording.
        show_values: Whether the report of a difference may show the values of keys.
        has_lost_values: Whether some keys have empty values instead of their recorded values. The replay writes empty
            values when the server under test rejects a write with the recorded values.
        needs_fragments: Whether fragments kept all recorded watch responses within gRPC's default size limit.
        recorded_version: The etcd version of the recorded server.
        new_fields: The fields that the server under test has sent, and that the recorded version did not have.
    """

    revision: int
    compacted: int = 0
    last_compaction: int = 0
    show_values: bool = False
    has_lost_values: bool = False
    recorded_version: str = ""
    new_fields: set[str] = field(default_factory=set)
    needs_fragments: bool = False
    split_revisions: set[int] = field(default_factory=set)  # The replay deleted their keys one at a time.

    def filter_differences(self, differences: list[Difference]) -> list[Difference] | Undecided:
        """Return ``differences``, leaving out those that the replay itself has caused.

        If the server under test rejects a write, the replay retries the write with empty values. Once that has
        happened, an unexpectedly empty value or a different hash is not the server's fault, and is left out.

        If every difference is left out, the method returns an Undecided, which is neither a match nor a mismatch.
        """
        if not (differences and self.has_lost_values):
            return differences
        return [each for each in differences if not _follows_from_lost_value(each)] or VALUES_LOST


def _follows_from_lost_value(difference: Difference) -> bool:
    return difference.path == "hash" or (difference.path.endswith("value") and difference.actual == "b''")
