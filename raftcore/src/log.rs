//! The in-memory Raft log, which has the entries since the last compaction.
//!
//! The Python code writes the WAL. Every entry in this log has been passed to the Python code to be written.

use std::collections::VecDeque;

use prost::Message as _;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use raft::{Error, GetEntriesContext, RaftState, Result, Storage, StorageError};

use crate::border;

/// The index and term of an entry.
pub type Position = (u64, u64);

pub struct Log {
    start: RaftState,
    /// The position of the entry that precedes the first entry in this log.
    base: Position,
    entries: VecDeque<Entry>,
    /// The applied index and the membership at that index, which are used for snapshots.
    applied: u64,
    members: ConfState,
}

impl Log {
    /// Creates the log of a member at startup. `entries` must follow `applied`.
    pub fn new(hard_state: HardState, members: ConfState, applied: Position, entries: Vec<Entry>) -> Self {
        let start = RaftState::new(hard_state, members.clone());
        Self { start, base: applied, entries: entries.into(), applied: applied.0, members }
    }

    /// Adds applied entries before the first entry, so that lagging members can catch up without a snapshot.
    ///
    /// The entries are ignored unless they are consecutive and end at the position where this log begins. The oldest
    /// entry only provides the new starting position.
    pub fn prepend(&mut self, mut earlier: Vec<Entry>) {
        let (Some(first), Some(last)) = (earlier.first(), earlier.last()) else { return };
        let base = (first.index, first.term);
        if (last.index, last.term) == self.base && border::follow(&earlier[1..], base) {
            earlier.drain(1..).rev().for_each(|entry| self.entries.push_front(entry));
            self.base = base;
        }
    }

    pub fn last(&self) -> u64 {
        self.base.0 + self.entries.len() as u64
    }

    /// Appends entries, and replaces any existing entries from the index of the first new entry onward.
    pub fn append(&mut self, new: &[Entry]) {
        let Some(first) = new.first() else { return };
        self.entries.truncate((first.index - self.base.0 - 1) as usize);
        self.entries.extend(new.iter().cloned());
    }

    /// Discards all entries, and continues the log after a snapshot.
    pub fn restart(&mut self, snapshot: &SnapshotMetadata) {
        self.entries.clear();
        self.base = (snapshot.index, snapshot.term);
    }

    /// Records that all entries up to `index` are applied, and stores the membership if it has changed.
    pub fn set_applied(&mut self, index: u64, members: Option<ConfState>) {
        self.applied = index;
        if let Some(members) = members {
            self.members = members;
        }
    }

    /// Discards the entries up to `index`. Entries that are not applied yet are kept.
    pub fn compact(&mut self, index: u64) -> Result<()> {
        let index = index.min(self.applied);
        if index > self.base.0 {
            let term = self.term(index)?;
            self.entries.drain(..(index - self.base.0) as usize);
            self.base = (index, term);
        }
        Ok(())
    }
}

impl Storage for Log {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(self.start.clone())
    }

    fn entries(&self, low: u64, high: u64, max: impl Into<Option<u64>>, _: GetEntriesContext) -> Result<Vec<Entry>> {
        if low <= self.base.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        let wanted = (low - self.base.0 - 1) as usize..(high - self.base.0 - 1) as usize;
        let mut room = max.into().unwrap_or(u64::MAX);
        let mut found = Vec::new();
        for entry in self.entries.range(wanted) {
            let size = entry.encoded_len() as u64;
            if size > room && !found.is_empty() {
                break;
            }
            room = room.saturating_sub(size);
            found.push(entry.clone());
        }
        Ok(found)
    }

    fn term(&self, index: u64) -> Result<u64> {
        match index.checked_sub(self.base.0) {
            None => Err(Error::Store(StorageError::Compacted)),
            Some(0) => Ok(self.base.1),
            Some(nth) => match self.entries.get(nth as usize - 1) {
                Some(entry) => Ok(entry.term),
                None => Err(Error::Store(StorageError::Unavailable)),
            },
        }
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.base.0 + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.last())
    }

    /// Returns a snapshot that has only the current position and membership. The sender of the message adds the data.
    fn snapshot(&self, request: u64, _to: u64) -> Result<Snapshot> {
        let unavailable = Error::Store(StorageError::SnapshotTemporarilyUnavailable);
        if self.applied < request.max(1) {
            return Err(unavailable);
        }
        let term = self.term(self.applied).map_err(|_| unavailable)?;
        let metadata = SnapshotMetadata { conf_state: Some(self.members.clone()), index: self.applied, term };
        Ok(Snapshot { metadata: Some(metadata), ..Default::default() })
    }
}
