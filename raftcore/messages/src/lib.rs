//! The messages of etcd's Raft library (raftpb), under the names that the raft crate uses.
//!
//! The field numbers and the membership change types match etcd. The crate's own messages use a different number for
//! adding a learner. With these definitions, the crate reads etcd's proposals unchanged.

mod accessors;
mod conf_change;
pub mod eraftpb;

pub use conf_change::{ConfChangeI, conf_state_eq, new_conf_change_single};

pub mod prelude {
    pub use crate::eraftpb::*;
}
