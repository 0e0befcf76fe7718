//! Validates incoming messages and normalizes outgoing messages.
//!
//! The raft crate trusts its input. An unexpected message can crash the process or, worse, corrupt the Raft state.

use std::collections::HashSet;

use raft::eraftpb::{ConfState, Entry, Message, MessageType as Type, SnapshotMetadata};

use crate::log::Position;

/// Returns whether this message is valid for member `me`, whose log ends at index `last`.
pub fn is_sound(m: &Message, me: u64, last: u64) -> bool {
    let Ok(kind) = Type::try_from(m.msg_type) else { return false };
    if m.to != me || m.from == me || m.from == 0 || has_foreign_fields(m) {
        return false;
    }
    // Messages that are forwarded to the leader have no term. Raft treats any other message without a term as local.
    if (m.term == 0) != matches!(kind, Type::MsgPropose | Type::MsgReadIndex) {
        return false;
    }
    match kind {
        Type::MsgHup | Type::MsgBeat | Type::MsgUnreachable | Type::MsgSnapStatus | Type::MsgCheckQuorum => false,
        Type::MsgPropose => !m.entries.is_empty() && m.entries.iter().all(has_known_type),
        Type::MsgReadIndex => !m.entries.is_empty(),
        Type::MsgAppend => is_sound_append(m),
        Type::MsgAppendResponse => m.reject || m.index <= last,
        Type::MsgSnapshot => is_sound_snapshot(m.get_snapshot().get_metadata(), m.term),
        _ => true,
    }
}

/// Returns whether the message sets a field that etcd's messages lack, but that the raft crate would act on.
fn has_foreign_fields(m: &Message) -> bool {
    m.commit_term != 0 || m.request_snapshot != 0 || m.deprecated_priority != 0 || m.priority != 0
}

/// Accepts normal entries and simple membership changes. etcd never writes a joint membership change.
fn has_known_type(entry: &Entry) -> bool {
    matches!(entry.entry_type, 0 | 1)
}

/// The term of a missing entry reads as 0, so a log term of 0 would match an index that has no entry.
fn is_sound_append(m: &Message) -> bool {
    (m.log_term == 0) == (m.index == 0)
        && follow(&m.entries, (m.index, m.log_term))
        && m.entries.iter().all(|entry| entry.term <= m.term && has_known_type(entry))
}

/// Returns whether the entries follow `before` without a gap, and their terms never decrease.
pub fn follow(entries: &[Entry], mut before: Position) -> bool {
    entries.iter().all(|entry| {
        let follows = before.0.checked_add(1) == Some(entry.index) && entry.term >= before.1.max(1);
        before = (entry.index, entry.term);
        follows
    })
}

fn is_sound_snapshot(state: &SnapshotMetadata, term: u64) -> bool {
    state.index != 0 && (1..=term).contains(&state.term) && are_sound_members(state.get_conf_state())
}

/// Requires distinct member IDs, at least one voter, and a configuration that is not in joint consensus.
fn are_sound_members(members: &ConfState) -> bool {
    let ids: HashSet<u64> = members.voters.iter().chain(&members.learners).copied().collect();
    let joint = !members.voters_outgoing.is_empty() || !members.learners_next.is_empty() || members.auto_leave;
    let each_once = ids.len() == members.voters.len() + members.learners.len();
    each_once && !joint && !members.voters.is_empty() && !ids.contains(&0)
}

/// Returns the messages of one batch in the form in which etcd's Raft library would send them.
pub fn outgoing(mut messages: Vec<Message>) -> Vec<Message> {
    keep_last_acknowledgements(&mut messages);
    messages.iter_mut().for_each(clear_foreign_fields);
    messages
}

/// Keeps only the last append response to each member, because that response covers the earlier ones.
fn keep_last_acknowledgements(messages: &mut Vec<Message>) {
    let mut acknowledged = HashSet::new();
    messages.reverse();
    messages.retain(|m| m.msg_type() != Type::MsgAppendResponse || acknowledged.insert(m.to));
    messages.reverse();
}

fn clear_foreign_fields(m: &mut Message) {
    m.commit_term = 0;
    if !matches!(m.msg_type(), Type::MsgAppend | Type::MsgHeartbeat) {
        m.commit = 0;
    }
}
