//! Gives each read at the leader a unique context, which the heartbeats and their responses carry.
//!
//! A member may retry a ReadIndex request with the same context. If the heartbeats used that context, a late response
//! to the first request would confirm the second request and all earlier reads. A leader that had been replaced in the
//! meantime would then serve stale reads.

use prost::bytes::Bytes;
use raft::ReadState;
use raft::eraftpb::{Message, MessageType as Type};

const MARK: &[u8] = b"\xffserial\xff";
const ADDED: usize = MARK.len() + size_of::<u64>();

#[derive(Default)]
pub struct Serials(u64);

impl Serials {
    pub fn add_to(&mut self, question: &mut Message) {
        self.0 += 1;
        if let Some(entry) = question.entries.first_mut() {
            entry.data = [&entry.data[..], &self.0.to_be_bytes(), MARK].concat().into();
        }
    }
}

/// Restores the original context in ReadIndex responses to other members.
pub fn restore_messages(mut messages: Vec<Message>) -> Vec<Message> {
    let answers = messages.iter_mut().filter(|message| message.msg_type() == Type::MsgReadIndexResp);
    for entry in answers.filter_map(|answer| answer.entries.first_mut()) {
        entry.data = Bytes::copy_from_slice(as_asked(&entry.data));
    }
    messages
}

/// Restores the original context of this member's reads. A read that another leader confirmed has no serial number.
pub fn restore_states(mut states: Vec<ReadState>) -> Vec<ReadState> {
    for state in &mut states {
        state.request_ctx.truncate(as_asked(&state.request_ctx).len());
    }
    states
}

fn as_asked(context: &[u8]) -> &[u8] {
    if context.ends_with(MARK) { &context[..context.len().saturating_sub(ADDED)] } else { context }
}
