//! Each read that a leader takes gets a context of its own, which its heartbeats carry and their answers repeat.
//!
//! A member asks again with the same context.  Were that the heartbeats' too, a late answer to the first question would
//! confirm the second, and with it all reads before that: a leader that was replaced meanwhile would answer them.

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

/// Gives answers to other members the context that they have asked with.
pub fn restore_messages(mut messages: Vec<Message>) -> Vec<Message> {
    let answers = messages.iter_mut().filter(|message| message.msg_type() == Type::MsgReadIndexResp);
    for entry in answers.filter_map(|answer| answer.entries.first_mut()) {
        entry.data = Bytes::copy_from_slice(as_asked(&entry.data));
    }
    messages
}

/// The same for this member's own reads; those that another leader has answered have no serial.
pub fn restore_states(mut states: Vec<ReadState>) -> Vec<ReadState> {
    for state in &mut states {
        state.request_ctx.truncate(as_asked(&state.request_ctx).len());
    }
    states
}

fn as_asked(context: &[u8]) -> &[u8] {
    if context.ends_with(MARK) { &context[..context.len().saturating_sub(ADDED)] } else { context }
}
