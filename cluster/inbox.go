package cluster

import "github.com/hashicorp/raft"

// inbox is a transport that gives all requests to raft's main loop, heartbeats too.
//
// Left alone, raft 1.7.3 handles a heartbeat beside that loop, and changes term, role and
// leader under its hands: a deposed leader then writes entries under its successor's term,
// which are never replaced. See docs/decisions/011.
type inbox struct {
	raftTransport
	m     *Member
	calls chan raft.RPC // what the main loop takes
	heard chan raft.RPC // holds a heartbeat that is answered, and that the loop has yet to see
}

// newInbox takes the requests of t, none of which may come before m.raft is set.
func newInbox(m *Member, t raftTransport) *inbox {
	in := &inbox{raftTransport: t, m: m, calls: make(chan raft.RPC), heard: make(chan raft.RPC, 1)}
	t.SetHeartbeatHandler(in.heartbeat)
	return in
}

// Consumer implements raft.Transport.
func (in *inbox) Consumer() <-chan raft.RPC { return in.calls }

// SetHeartbeatHandler implements raft.Transport, which may decline.
func (in *inbox) SetHeartbeatHandler(func(raft.RPC)) {}

// heartbeat answers one of the present term at once, since leases rest on heartbeats and
// the main loop may be waiting for a disk. All that the answer says is that this member
// has not voted in a later term, and raft raises its term before it does so.
func (in *inbox) heartbeat(call raft.RPC) {
	term := in.m.raft.CurrentTerm()
	if beat, ok := call.Command.(*raft.AppendEntriesRequest); !ok || beat.Term != term {
		in.deliver(call)
		return
	}
	call.Respond(&raft.AppendEntriesResponse{RPCHeader: in.m.rpcHeader(), Term: term, LastLog: in.m.raft.LastIndex(), Success: true}, nil)
	select {
	case in.heard <- unawaited(call.Command):
	default:
	}
}

// run passes requests on until the member is closing.
func (in *inbox) run() {
	for {
		select {
		case call := <-in.heard:
			in.deliver(call)
		case call := <-in.raftTransport.Consumer():
			in.take(call)
		case <-in.m.closing:
			return
		}
	}
}

// take passes on a request that is no heartbeat.
func (in *inbox) take(call raft.RPC) {
	switch r := call.Command.(type) {
	case *raft.RequestPreVoteRequest:
		in.freeVote()
	case *raft.AppendEntriesRequest:
		covered, _ := in.m.covered.look()
		skipCovered(r, covered)
	case *raft.InstallSnapshotRequest:
		if in.hasApplied(r) {
			in.passOver(call, r)
			return
		}
		in.m.metrics.installs.Inc()
	}
	in.deliver(call)
}

// freeVote makes a candidate forget its leader. One that was handed leadership takes note
// of a leader without following it, and only followers notice that theirs is gone: it
// would refuse its vote for ever. To a candidate, TimeoutNow is no new election.
func (in *inbox) freeVote() {
	if _, leader := in.m.raft.LeaderWithID(); leader != "" && in.m.raft.State() == raft.Candidate {
		in.deliver(unawaited(&raft.TimeoutNowRequest{RPCHeader: in.m.rpcHeader()}))
	}
}

// deliver waits for the main loop. A member that closes has closed the transport, where
// nobody waits for an answer any more.
func (in *inbox) deliver(call raft.RPC) {
	select {
	case in.calls <- call:
	case <-in.m.closing:
	}
}

// unawaited is a request whose answer goes nowhere.
func unawaited(command any) raft.RPC {
	return raft.RPC{Command: command, RespChan: make(chan raft.RPCResponse, 1)}
}

// rpcHeader names this member in what it says to raft, or for it.
func (m *Member) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(m.me.Identity), Addr: []byte(m.streams.Self().String())}
}
