"""Checks that a member persists its vote and every entry that the member has synced or acknowledged."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.consensus.raft import Entry, HardState
from pyetcd.pb import raft_pb2 as raftpb


class Votes:
    """Checks that one member votes at most once per term, and that a restart finds its last vote."""

    def __init__(self, name: str, report: Callable[[str], object]) -> None:
        self._name = name
        self._report = report
        self._term = self._candidate = 0

    def sent(self, message: bytes) -> None:
        """Check a raftpb.Message that leaves the member."""
        if message[1] not in (raftpb.MsgVote, raftpb.MsgVoteResp):
            return
        vote = raftpb.Message.FromString(message)
        if vote.reject or vote.term < self._term:
            return
        candidate = getattr(vote, "from") if vote.type == raftpb.MsgVote else vote.to
        if vote.term == self._term and candidate != self._candidate:
            self._report(f"member {self._name} voted for both {self._candidate} and {candidate} in term {vote.term}")
        self._term, self._candidate = vote.term, candidate

    def recovered(self, state: HardState) -> None:
        if state.term < self._term or (state.term == self._term > 0 and state.vote != self._candidate):
            self._report(f"member {self._name} lost its vote for {self._candidate} in term {self._term}")


class Durability:
    """A reference model of the Raft log of one member. ``report`` is called for each violation."""

    def __init__(self, name: str, report: Callable[[str], object]) -> None:
        self._name = name
        self._report = report
        self._base = 0  # the index of the last installed snapshot
        self._synced: list[Entry] = []  # the entries after that snapshot
        self._writing: list[Entry] = []  # a crash can keep any prefix of these
        self._votes = Votes(name, report)
        self._state = self._synced_state = HardState()
        self._discarded_to = 0  # the highest index of an entry that was discarded recently

    @property
    def _last_index(self) -> int:
        return self._base + len(self._synced)

    def writing(self, entries: list[Entry], state: HardState | None) -> None:
        if state and state.term == self._state.term and self._state.vote not in (0, state.vote):
            self._report(f"member {self._name} changed its stored vote in term {state.term}")
        self._state = state or self._state
        self._writing += entries

    def synced(self, entries: list[Entry]) -> None:
        self._synced_state = self._state
        del self._writing[: len(entries)]
        if entries and entries[0].index <= self._last_index:
            self._discarded_to = max(self._discarded_to, self._last_index)
        for entry in entries:
            self._append(self._synced, entry)

    def installed(self, index: int) -> None:
        """Record that a snapshot has replaced the log."""
        self._discarded_to = max(self._discarded_to, self._last_index)
        self._base, self._synced = index, []

    def sent(self, message: bytes) -> None:
        """Check a raftpb.Message that leaves the member."""
        self._votes.sent(message)
        if message[1] == raftpb.MsgVoteResp:
            vote, (term, candidate, _) = raftpb.Message.FromString(message), self._synced_state
            if not vote.reject and term <= vote.term and (term, candidate) != (vote.term, vote.to):
                self._report(f"member {self._name} sent its vote in term {vote.term} before the vote was on disk")
        elif message[1] == raftpb.MsgAppResp:
            response = raftpb.Message.FromString(message)
            if not response.reject and response.index > self._last_index:
                self._report(f"member {self._name} acknowledged entry {response.index} before the entry was on disk")

    def recovered(self, applied: int, entries: list[Entry], state: HardState) -> None:
        """Check the hard state and the entries after index ``applied`` that the member recovered at startup."""
        self._votes.recovered(state)
        self._state = self._synced_state = state
        self._synced, self._writing = self.check_log(applied, entries), []

    def check_hard_state(self, state: HardState) -> None:
        """Check the hard state that recovery would return."""
        self._votes.recovered(state)
        if state.term < self._synced_state.term:
            self._report(f"member {self._name} would return from term {self._synced_state.term} to term {state.term}")

    def check_log(self, applied: int, entries: list[Entry]) -> list[Entry]:
        """Check the log after entry ``applied`` that recovery has returned.  Return the matching log of the model."""
        found, log, unsynced = [entry.row() for entry in entries], list(self._synced), list(self._writing)
        while found != [entry.row() for entry in log[max(0, applied - self._base) :]]:
            if not unsynced:
                self._report(
                    f"member {self._name} recovered an unexpected log after index {applied}: {_format_entries(entries)}"
                )
                break
            self._append(log, unsynced.pop(0))
        return log

    def has_recent_overwrite(self, applied: int) -> bool:
        """Return whether entries were overwritten recently.

        The result is True from the overwrite up to and including the first call in which ``applied`` has reached the
        last discarded index.
        """
        discarded_to = self._discarded_to
        if applied >= discarded_to:
            self._discarded_to = 0
        return discarded_to > 0

    def _append(self, log: list[Entry], entry: Entry) -> None:
        log[entry.index - self._base - 1 :] = [entry]


def _format_entries(entries: list[Entry]) -> str:
    """Format each entry as term/index."""
    return " ".join(f"{entry.term}/{entry.index}" for entry in entries) or "no entries"
