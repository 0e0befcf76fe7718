//! Flow control for appends to lagging members.
//!
//! Raft emits the entire backlog of a member at once, which can be tens of megabytes. The leader would have to copy
//! that data in one event loop iteration. This module holds each append until the earlier appends are acknowledged.

use std::collections::{HashMap, VecDeque};

use prost::Message as _;
use raft::eraftpb::{Message, MessageType as Type};
use raft::{Raft, StateRole};

use crate::log::Log;

/// The maximum number of bytes in flight to one member, unless a single message is larger.
pub const WINDOW: usize = 2 << 20;

#[derive(Default)]
struct Way {
    /// The index of the last entry that Raft has emitted for this member.
    end: u64,
    /// The highest commit index that was sent to the member.
    told: u64,
    /// The last index and the size of each message that was sent but is not acknowledged yet.
    sent: VecDeque<(u64, usize)>,
    size: usize,
    held: VecDeque<Message>,
}

/// The flow control state of a leader for each member.
#[derive(Default)]
pub struct Flow {
    term: u64,
    ways: HashMap<u64, Way>,
}

impl Flow {
    /// Adds `messages` to the held messages, and returns all messages that can be sent now, in order.
    pub fn pass(&mut self, messages: Vec<Message>, raft: &Raft<Log>) -> Vec<Message> {
        if raft.term != self.term || raft.state != StateRole::Leader {
            *self = Self { term: raft.term, ..Self::default() };
        }
        if raft.state != StateRole::Leader {
            return messages;
        }
        self.ways.retain(|member, _| raft.prs().get(*member).is_some());
        let (commit, mut leaving) = (raft.raft_log.committed, Vec::with_capacity(messages.len()));
        self.ways.values_mut().for_each(|way| way.release(commit, &mut leaving));
        for message in messages {
            if message.msg_type() == Type::MsgAppend {
                let way = self.ways.entry(message.to).or_default();
                way.take(message);
                way.release(commit, &mut leaving);
            } else {
                if message.msg_type() == Type::MsgHeartbeat {
                    let way = self.ways.entry(message.to).or_default();
                    way.told = way.told.max(message.commit);
                }
                leaving.push(message);
            }
        }
        leaving
    }

    /// Returns the highest commit index that was sent to `member`.
    pub fn told(&self, member: u64) -> u64 {
        self.ways.get(&member).map_or(0, |way| way.told)
    }

    /// Returns whether a held message can be sent now.
    pub fn may_go_on(&self) -> bool {
        self.ways.values().any(Way::has_room)
    }

    /// Frees space in a member's window when the member responds.
    ///
    /// A member that responds to heartbeats but acknowledges nothing may have lost the appends. As in Raft's own flow
    /// control, another append is then sent so that the member reports the loss.
    pub fn hear(&mut self, message: &Message) {
        let Some(way) = self.ways.get_mut(&message.from) else { return };
        match message.msg_type() {
            Type::MsgAppendResponse if !message.reject => way.acknowledged(message.index),
            Type::MsgHeartbeatResponse if !way.held.is_empty() && !way.has_room() => way.forget_first(),
            _ => (),
        }
    }
}

impl Way {
    /// Queues an append after the held appends. If Raft has restarted from another index, the held appends are dropped.
    fn take(&mut self, message: Message) {
        if message.index != self.end {
            *self = Self::default();
        }
        self.end = message.index + message.entries.len() as u64;
        if self.held.is_empty() || !message.entries.is_empty() {
            self.held.push_back(message);
        }
    }

    fn has_room(&self) -> bool {
        self.held.front().is_some_and(|next| self.size == 0 || self.size + next.encoded_len() <= WINDOW)
    }

    fn release(&mut self, commit: u64, leaving: &mut Vec<Message>) {
        while self.has_room() {
            let Some(mut message) = self.held.pop_front() else { return };
            if let Some(last) = message.entries.last() {
                let size = message.encoded_len();
                self.sent.push_back((last.index, size));
                self.size += size;
            }
            message.commit = message.commit.max(commit);
            self.told = self.told.max(message.commit.min(message.index + message.entries.len() as u64));
            leaving.push(message);
        }
    }

    fn acknowledged(&mut self, index: u64) {
        while self.sent.front().is_some_and(|(last, _)| *last <= index) {
            self.forget_first();
        }
    }

    fn forget_first(&mut self) {
        if let Some((_, size)) = self.sent.pop_front() {
            self.size -= size;
        }
    }
}
