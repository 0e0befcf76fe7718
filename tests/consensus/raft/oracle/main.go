// Oracle exposes etcd's Raft library through the same calls as pyetcd's Raft extension. Each input line is one call.
// Each output line has the work that the member requests after that call.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Call is one call to member Node. The name of the call determines which other fields are used.
type Call struct {
	Node   uint64
	Name   string
	Data   []byte
	Number uint64
	Voters []uint64
}

// Outcome is the result of a call. Its messages and entries are encoded with protobuf.
type Outcome struct {
	Messages, Committed [][]byte
	Reads               [][]byte
	Snapshot            []byte
	Term, Vote, Commit  uint64
	Leads               bool
	Voters, Learners    []uint64
}

type member struct {
	node    *raft.RawNode
	log     *raft.MemoryStorage
	outcome Outcome
}

func main() {
	members := map[uint64]*member{}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<24)
	for lines.Scan() {
		var call Call
		must(json.Unmarshal(lines.Bytes(), &call))
		if call.Name == "bootstrap" {
			members[call.Node] = bootstrap(call.Node, call.Voters)
		}
		one := members[call.Node]
		one.outcome.Messages, one.outcome.Committed, one.outcome.Reads, one.outcome.Snapshot = nil, nil, nil, nil
		one.take(call)
		one.drain()
		one.outcome.Leads = one.node.BasicStatus().RaftState == raft.StateLeader
		answer, err := json.Marshal(one.outcome)
		must(err)
		fmt.Println(string(answer))
	}
}

func bootstrap(id uint64, voters []uint64) *member {
	log := raft.NewMemoryStorage()
	node, err := raft.NewRawNode(&raft.Config{
		ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: log, MaxSizePerMsg: 1 << 20,
		MaxInflightMsgs: 512, CheckQuorum: true, PreVote: true, Logger: quiet{},
	})
	must(err)
	var peers []raft.Peer
	for _, voter := range voters {
		peers = append(peers, raft.Peer{ID: voter})
	}
	must(node.Bootstrap(peers))
	return &member{node: node, log: log}
}

// take runs a call. A call that Raft rejects has no effect on the outcome.
func (m *member) take(call Call) {
	switch call.Name {
	case "tick":
		m.node.Tick()
	case "campaign":
		m.node.Campaign()
	case "step":
		message := &pb.Message{}
		must(proto.Unmarshal(call.Data, message))
		m.node.Step(message)
	case "propose":
		m.node.Propose(call.Data)
	case "propose_conf_change":
		change := &pb.ConfChange{}
		must(proto.Unmarshal(call.Data, change))
		m.node.ProposeConfChange(change)
	case "read_index":
		m.node.ReadIndex(call.Data)
	case "transfer_leader":
		m.node.TransferLeader(call.Number)
	case "report_unreachable":
		m.node.ReportUnreachable(call.Number)
	case "snapshot_arrived":
		m.node.ReportSnapshot(call.Number, raft.SnapshotFinish)
	case "snapshot_lost":
		m.node.ReportSnapshot(call.Number, raft.SnapshotFailure)
	case "compact":
		members := &pb.ConfState{Voters: m.outcome.Voters, Learners: m.outcome.Learners}
		_, err := m.log.CreateSnapshot(call.Number, members, call.Data)
		must(err)
		must(m.log.Compact(call.Number))
	}
}

func (m *member) drain() {
	for m.node.HasReady() {
		ready := m.node.Ready()
		if !raft.IsEmptySnap(ready.Snapshot) {
			must(m.log.ApplySnapshot(ready.Snapshot))
			m.outcome.Snapshot = encoded(ready.Snapshot)
		}
		must(m.log.Append(ready.Entries))
		if !raft.IsEmptyHardState(ready.HardState) {
			must(m.log.SetHardState(ready.HardState))
			m.outcome.Term, m.outcome.Vote, m.outcome.Commit = ready.GetTerm(), ready.GetVote(), ready.GetCommit()
		}
		for _, message := range ready.Messages {
			m.outcome.Messages = append(m.outcome.Messages, encoded(message))
		}
		for _, read := range ready.ReadStates {
			m.outcome.Reads = append(m.outcome.Reads, read.RequestCtx)
		}
		for _, entry := range ready.CommittedEntries {
			m.apply(entry)
		}
		m.node.Advance(ready)
	}
}

func (m *member) apply(entry *pb.Entry) {
	m.outcome.Committed = append(m.outcome.Committed, encoded(entry))
	if entry.GetType() == pb.EntryType_EntryConfChange {
		change := &pb.ConfChange{}
		must(proto.Unmarshal(entry.GetData(), change))
		members := m.node.ApplyConfChange(change)
		m.outcome.Voters, m.outcome.Learners = members.GetVoters(), members.GetLearners()
	}
}

func encoded(message proto.Message) []byte {
	data, err := proto.Marshal(message)
	must(err)
	return data
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
