//! The Python class `Core`, which exposes Raft through methods that accept and return only bytes and numbers.
//!
//! The extension never calls back into Python. A panic in the raft crate becomes an ordinary Python exception. All
//! later calls then fail, because the panic may have interrupted a step.

mod border;
mod flow;
mod log;
mod node;
mod reads;

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook};

use prost::Message as _;
use prost::bytes::Bytes;
use pyo3::exceptions::{PyRuntimeError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyBytes;
use raft::StateRole;
use raft::eraftpb::{ConfChange, ConfState, Entry, EntryType, HardState, Message, Snapshot};

use crate::log::{Log, Position};
use crate::node::{Batch, Node, proposal};

type Row<T> = (u64, u64, i32, T); // term, index, type, data
type Sent<'py> = (u64, Bound<'py, PyBytes>); // member, raftpb.Message
type Members = (Vec<u64>, Vec<u64>); // voters, learners
type Work<'py> = (
    u64,                             // number
    bool,                            // must be synced
    Option<(u64, u64, u64)>,         // term, vote, commit
    Vec<Row<Bound<'py, PyBytes>>>,   // new tail of the log
    Option<(u64, u64)>,              // first and last index committed
    Vec<Sent<'py>>,                  // messages to send immediately
    Vec<Sent<'py>>,                  // messages to send after the batch is on disk
    Vec<(Bound<'py, PyBytes>, u64)>, // confirmed reads: context and index
    Option<Bound<'py, PyBytes>>,     // raftpb.Snapshot that replaces state and log
);

#[pyclass]
struct Core {
    /// The node, or the message of the panic that stopped the node.
    node: Result<Node, String>,
}

#[pymethods]
impl Core {
    #[new]
    #[pyo3(signature = (id, members, hard_state, applied, entries, election_ticks, pre_vote = true, earlier = Vec::new()))]
    #[allow(clippy::too_many_arguments)]
    fn new(
        id: u64,
        members: Members,
        hard_state: (u64, u64, u64),
        applied: Position,
        entries: Vec<Row<PyBackedBytes>>,
        election_ticks: usize,
        pre_vote: bool,
        earlier: Vec<Row<PyBackedBytes>>,
    ) -> PyResult<Self> {
        let hard_state = HardState { term: hard_state.0, vote: hard_state.1, commit: hard_state.2 };
        let members = ConfState { voters: members.0, learners: members.1, ..Default::default() };
        let entries: Vec<_> = entries.into_iter().map(stored).collect();
        if !border::follow(&entries, applied) {
            return Err(PyValueError::new_err(format!("the log does not go on behind {}", applied.0)));
        }
        let mut log = Log::new(hard_state, members, applied, entries);
        log.prepend(earlier.into_iter().map(stored).collect());
        match caught(|| Node::new(id, log, applied.0, election_ticks, pre_vote)) {
            Ok(Ok(node)) => Ok(Self { node: Ok(node) }),
            Ok(Err(error)) => Err(PyValueError::new_err(error.to_string())),
            Err(reason) => Err(PyValueError::new_err(reason)),
        }
    }

    fn bootstrap(&mut self, entries: Vec<Row<PyBackedBytes>>) -> PyResult<()> {
        let entries: Vec<_> = entries.into_iter().map(stored).collect();
        self.tell(|node| node.bootstrap(&entries))
    }

    fn go_on_leading(&mut self) -> PyResult<()> {
        self.tell(Node::go_on_leading)
    }

    fn tick(&mut self, timeout: usize) -> PyResult<bool> {
        self.run(|node| Ok(node.tick(timeout)))
    }

    fn campaign(&mut self) -> PyResult<bool> {
        self.run(Node::campaign)
    }

    fn step(&mut self, message: PyBackedBytes) -> PyResult<bool> {
        let message = Message::decode(Bytes::from_owner(message)).map_err(refused)?;
        self.run(|node| node.step(message))
    }

    fn propose(&mut self, batch: Vec<PyBackedBytes>) -> PyResult<Option<u64>> {
        let entries = batch.into_iter().map(|data| proposal(EntryType::EntryNormal, Bytes::from_owner(data)));
        self.run(|node| node.propose(entries.collect()))
    }

    fn propose_conf_change(&mut self, data: PyBackedBytes) -> PyResult<Option<u64>> {
        let change = proposal(EntryType::EntryConfChange, Bytes::from_owner(data));
        self.run(|node| node.propose(vec![change]))
    }

    fn apply_conf_change(&mut self, kind: i32, member: u64) -> PyResult<Members> {
        let change = ConfChange { change_type: kind, node_id: member, ..Default::default() };
        let members = self.run(|node| node.apply_conf_change(&change))?;
        Ok((members.voters, members.learners))
    }

    fn read_index(&mut self, context: PyBackedBytes) -> PyResult<()> {
        self.run(|node| node.read_index(Bytes::from_owner(context)))
    }

    fn transfer_leader(&mut self, member: u64) -> PyResult<()> {
        self.tell(|node| node.raft.transfer_leader(member))
    }

    fn forget_leader(&mut self, leader: u64) -> PyResult<Option<usize>> {
        self.run(|node| Ok(node.forget_leader(leader)))
    }

    fn tell_commit(&mut self) -> PyResult<()> {
        self.tell(Node::tell_commit)
    }

    fn report_unreachable(&mut self, member: u64) -> PyResult<()> {
        self.tell(|node| node.raft.report_unreachable(member))
    }

    fn report_snapshot(&mut self, member: u64, arrived: bool) -> PyResult<()> {
        self.tell(|node| node.report_snapshot(member, arrived))
    }

    fn ready<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Work<'py>>> {
        Ok(self.run(Node::ready)?.map(|batch| handed_out(py, batch)))
    }

    fn persisted(&mut self, number: u64) -> PyResult<()> {
        let known = self.run(|node| Ok(node.persisted(number)))?;
        if known { Ok(()) } else { Err(PyValueError::new_err(format!("batch {number} is not under way"))) }
    }

    fn applied(&mut self, index: u64) -> PyResult<()> {
        let possible = self.run(|node| Ok(node.applied(index)))?;
        if possible { Ok(()) } else { Err(PyValueError::new_err(format!("{index} cannot be applied now"))) }
    }

    fn compact(&mut self, index: u64) -> PyResult<()> {
        self.run(|node| node.raft.mut_store().compact(index))
    }

    /// Returns the role (0 follower, 1 candidate, 2 leader), term, leader, last index, commit index and applied index.
    fn status(&mut self) -> PyResult<(u8, u64, u64, u64, u64, u64)> {
        self.run(|node| {
            let raft = &node.raft.raft;
            let role = match raft.state {
                StateRole::Follower => 0,
                StateRole::Candidate | StateRole::PreCandidate => 1,
                StateRole::Leader => 2,
            };
            let log = &raft.raft_log;
            Ok((role, raft.term, raft.leader_id, log.last_index(), log.committed, log.applied))
        })
    }

    // These values are needed for every message. Each method is several times faster than status().

    fn leader(&mut self) -> PyResult<u64> {
        self.run(|node| Ok(node.raft.raft.leader_id))
    }

    fn last_index(&mut self) -> PyResult<u64> {
        self.run(|node| Ok(node.last_index()))
    }

    fn may_have_ready(&mut self) -> PyResult<bool> {
        self.run(|node| Ok(node.may_have_ready()))
    }

    fn is_replicating(&mut self) -> PyResult<bool> {
        self.run(|node| Ok(node.is_replicating()))
    }

    /// Returns each member's ID, its last matching index, and whether the member was recently active.
    fn progress(&mut self) -> PyResult<Vec<(u64, u64, bool)>> {
        self.run(|node| {
            let members = node.raft.raft.prs().iter();
            Ok(members.map(|(id, progress)| (*id, progress.matched, progress.recent_active)).collect())
        })
    }
}

impl Core {
    fn tell(&mut self, step: impl FnOnce(&mut Node)) -> PyResult<()> {
        self.run(|node| {
            step(node);
            Ok(())
        })
    }

    /// Runs one operation on the node. After a panic, the node is discarded.
    fn run<T>(&mut self, step: impl FnOnce(&mut Node) -> raft::Result<T>) -> PyResult<T> {
        let outcome = match &mut self.node {
            Ok(node) => caught(|| step(node)),
            Err(reason) => Err(reason.clone()),
        };
        match outcome {
            Ok(outcome) => outcome.map_err(refused),
            Err(reason) => {
                let error = PyRuntimeError::new_err(format!("raft has stopped: {reason}"));
                self.node = Err(reason);
                Err(error)
            }
        }
    }
}

/// Runs `step`, and converts a panic to an error with the panic's message.
fn caught<T>(step: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(step)).map_err(reason)
}

fn reason(panic: Box<dyn Any + Send>) -> String {
    match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => panic.downcast_ref::<&str>().copied().unwrap_or("without a reason").to_owned(),
    }
}

fn refused(error: impl ToString) -> PyErr {
    PyValueError::new_err(error.to_string())
}

fn stored((term, index, entry_type, data): Row<PyBackedBytes>) -> Entry {
    Entry { term, index, entry_type, data: Bytes::from_owner(data), ..Default::default() }
}

fn handed_out(py: Python<'_>, batch: Batch) -> Work<'_> {
    let row = |entry: Entry| (entry.term, entry.index, entry.entry_type, PyBytes::new(py, &entry.data));
    let sent = |message: Message| (message.to, PyBytes::new(py, &message.encode_to_vec()));
    let snapshot = |snapshot: Snapshot| PyBytes::new(py, &snapshot.encode_to_vec());
    (
        batch.number,
        batch.must_sync,
        batch.hard_state.map(|state| (state.term, state.vote, state.commit)),
        batch.entries.into_iter().map(row).collect(),
        batch.committed,
        batch.messages.into_iter().map(sent).collect(),
        batch.messages_after_persist.into_iter().map(sent).collect(),
        batch.reads.into_iter().map(|read| (PyBytes::new(py, &read.request_ctx), read.index)).collect(),
        batch.snapshot.map(snapshot),
    )
}

/// Must equal `REQUIRED_VERSION` in pyetcd/consensus/raft/rust_extension_check.py, which rejects stale builds.
const VERSION: u32 = 6;

#[pymodule]
fn raftcore(module: &Bound<'_, PyModule>) -> PyResult<()> {
    set_hook(Box::new(|_| ())); // the panic message is reported as a Python exception
    module.add("VERSION", VERSION)?;
    module.add_class::<Core>()
}
