//! Converts membership changes to ConfChangeV2, which is the form that the raft crate uses.

use std::borrow::Cow;

use crate::eraftpb::{ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState};

/// A membership change in either format.
pub trait ConfChangeI {
    fn into_v2(self) -> ConfChangeV2;
    fn as_v2(&self) -> Cow<'_, ConfChangeV2>;
    fn as_v1(&self) -> Option<&ConfChange>;
}

impl ConfChangeI for ConfChange {
    /// A type that Raft does not know becomes a change without a node. Raft must still apply the change, which has no
    /// effect.
    fn into_v2(self) -> ConfChangeV2 {
        let known = ConfChangeType::try_from(self.change_type);
        let node = if known.is_ok() { self.node_id } else { 0 };
        let change = new_conf_change_single(node, known.unwrap_or(ConfChangeType::AddNode));
        ConfChangeV2 { changes: vec![change], context: self.context, ..Default::default() }
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Owned(self.clone().into_v2())
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        Some(self)
    }
}

impl ConfChangeI for ConfChangeV2 {
    fn into_v2(self) -> ConfChangeV2 {
        self
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Borrowed(self)
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        None
    }
}

impl ConfChangeV2 {
    /// Returns None unless this change enters joint consensus. Otherwise returns whether Raft leaves joint consensus
    /// automatically.
    pub fn enter_joint(&self) -> Option<bool> {
        match self.transition() {
            ConfChangeTransition::Auto if self.changes.len() <= 1 => None,
            transition => Some(transition != ConfChangeTransition::Explicit),
        }
    }

    /// Returns whether this is the empty change that leaves joint consensus.
    pub fn leave_joint(&self) -> bool {
        self.transition() == ConfChangeTransition::Auto && self.changes.is_empty()
    }
}

pub fn new_conf_change_single(node_id: u64, change_type: ConfChangeType) -> ConfChangeSingle {
    ConfChangeSingle { change_type: change_type as i32, node_id }
}

/// Returns whether both configurations have the same members, in any order.
pub fn conf_state_eq(left: &ConfState, right: &ConfState) -> bool {
    sorted(left) == sorted(right)
}

fn sorted(state: &ConfState) -> ConfState {
    let mut state = state.clone();
    for members in [&mut state.voters, &mut state.learners, &mut state.voters_outgoing, &mut state.learners_next] {
        members.sort_unstable();
    }
    state
}
