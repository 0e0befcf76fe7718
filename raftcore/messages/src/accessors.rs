//! The getters and setters through which the raft crate accesses message fields.

use std::mem::take;

use prost::bytes::Bytes;

use crate::eraftpb::*;

/// Defines a getter, a setter, and a method that takes the value and leaves the default, for each field.
macro_rules! accessors {
    ($message:ty { $($get:ident $set:ident $take:ident $field:ident: $kind:ty,)* }) => {
        impl $message {
            $(
                pub fn $get(&self) -> &$kind { &self.$field }
                pub fn $set(&mut self, value: $kind) { self.$field = value; }
                pub fn $take(&mut self) -> $kind { take(&mut self.$field) }
            )*
        }
    };
}

accessors!(Entry { get_data set_data take_data data: Bytes, });
accessors!(Message {
    get_entries set_entries take_entries entries: Vec<Entry>,
    get_context set_context take_context context: Bytes,
});
accessors!(ConfState {
    get_voters set_voters take_voters voters: Vec<u64>,
    get_learners set_learners take_learners learners: Vec<u64>,
    get_voters_outgoing set_voters_outgoing take_voters_outgoing voters_outgoing: Vec<u64>,
    get_learners_next set_learners_next take_learners_next learners_next: Vec<u64>,
});

impl Entry {
    pub fn get_entry_type(&self) -> EntryType {
        self.entry_type()
    }

    pub fn get_index(&self) -> u64 {
        self.index
    }

    pub fn get_term(&self) -> u64 {
        self.term
    }
}

impl Message {
    pub fn get_msg_type(&self) -> MessageType {
        self.msg_type()
    }

    pub fn get_index(&self) -> u64 {
        self.index
    }

    pub fn set_index(&mut self, index: u64) {
        self.index = index;
    }

    pub fn set_commit(&mut self, commit: u64) {
        self.commit = commit;
    }

    pub fn mut_entries(&mut self) -> &mut Vec<Entry> {
        &mut self.entries
    }

    pub fn get_snapshot(&self) -> &Snapshot {
        self.snapshot.as_ref().unwrap_or(&NO_SNAPSHOT)
    }

    pub fn set_snapshot(&mut self, snapshot: Snapshot) {
        self.snapshot = Some(snapshot);
    }

    pub fn take_snapshot(&mut self) -> Snapshot {
        self.snapshot.take().unwrap_or_default()
    }
}

static NO_MEMBERS: ConfState = ConfState {
    voters: Vec::new(),
    learners: Vec::new(),
    voters_outgoing: Vec::new(),
    learners_next: Vec::new(),
    auto_leave: false,
};
static NO_METADATA: SnapshotMetadata = SnapshotMetadata { conf_state: None, index: 0, term: 0 };
static NO_SNAPSHOT: Snapshot = Snapshot { data: Bytes::new(), metadata: None };

impl Snapshot {
    pub fn is_empty(&self) -> bool {
        self.get_metadata().index == 0
    }

    pub fn get_metadata(&self) -> &SnapshotMetadata {
        self.metadata.as_ref().unwrap_or(&NO_METADATA)
    }

    pub fn mut_metadata(&mut self) -> &mut SnapshotMetadata {
        self.metadata.get_or_insert_with(Default::default)
    }

    pub fn take_metadata(&mut self) -> SnapshotMetadata {
        self.metadata.take().unwrap_or_default()
    }
}

impl SnapshotMetadata {
    pub fn get_conf_state(&self) -> &ConfState {
        self.conf_state.as_ref().unwrap_or(&NO_MEMBERS)
    }

    pub fn set_conf_state(&mut self, members: ConfState) {
        self.conf_state = Some(members);
    }

    pub fn take_conf_state(&mut self) -> ConfState {
        self.conf_state.take().unwrap_or_default()
    }
}

impl ConfChangeSingle {
    pub fn get_change_type(&self) -> ConfChangeType {
        self.change_type()
    }
}
