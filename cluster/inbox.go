package cluster

import "github.com/hashicorp/raft"

// inbox is a transport that delivers all requests, including heartbeats, to Raft's main loop.
//
// By default Raft 1.7.3 handles heartbeats on another goroutine, which changes the term, role
// and leader while the main loop is using them. A deposed leader can then write entries with
// its successor's term, and those are never replaced. See docs/internals/decisions/011.
type inbox struct {
	raftTransport
	g          *raftBackend
	calls      chan raft.RPC // read by Raft's main loop
	heartbeats chan raft.RPC // holds an answered heartbeat until the main loop takes it
}

// newInbox wraps t, which must deliver no request before g.raft is set.
func newInbox(g *raftBackend, t raftTransport) *inbox {
	in := &inbox{raftTransport: t, g: g, calls: make(chan raft.RPC), heartbeats: make(chan raft.RPC, 1)}
	t.SetHeartbeatHandler(in.heartbeat)
	return in
}

// Consumer implements raft.Transport.
func (in *inbox) Consumer() <-chan raft.RPC { return in.calls }

// SetHeartbeatHandler implements raft.Transport, which allows ignoring the handler.
func (in *inbox) SetHeartbeatHandler(func(raft.RPC)) {}

// heartbeat answers a heartbeat of the current term at once, because leases depend on
// heartbeats and the main loop may be waiting for the disk. This is safe: the response only
// says that this member has not voted in a later term, and Raft raises its term before it
// votes.
func (in *inbox) heartbeat(call raft.RPC) {
	term := in.g.raft.CurrentTerm()
	if beat, ok := call.Command.(*raft.AppendEntriesRequest); !ok || beat.Term != term {
		in.deliver(call)
		return
	}
	call.Respond(&raft.AppendEntriesResponse{RPCHeader: in.g.rpcHeader(), Term: term, LastLog: in.g.raft.LastIndex(), Success: true}, nil)
	select {
	case in.heartbeats <- withoutReply(call.Command):
	default:
	}
}

// run passes requests on until the member is closing.
func (in *inbox) run() {
	for {
		select {
		case call := <-in.heartbeats:
			in.deliver(call)
		case call := <-in.raftTransport.Consumer():
			in.dispatch(call)
		case <-in.g.closing:
			return
		}
	}
}

// dispatch delivers a request other than a heartbeat.
func (in *inbox) dispatch(call raft.RPC) {
	switch r := call.Command.(type) {
	case *raft.RequestPreVoteRequest:
		in.forgetLeader()
	case *raft.AppendEntriesRequest:
		covered, _ := in.g.covered.load()
		skipCovered(r, covered)
	case *raft.InstallSnapshotRequest:
		if in.hasApplied(r) {
			in.skipSnapshot(call, r)
			return
		}
		in.g.metrics.installs.Inc()
	}
	in.deliver(call)
}

// forgetLeader makes a candidate forget its leader. After a leadership transfer, a candidate
// can record a leader without becoming its follower. Only followers notice that a leader is
// gone, so the candidate would refuse pre-votes forever. TimeoutNow clears the leader, and
// does not start another election on a candidate.
func (in *inbox) forgetLeader() {
	if _, leader := in.g.raft.LeaderWithID(); leader != "" && in.g.raft.State() == raft.Candidate {
		in.deliver(withoutReply(&raft.TimeoutNowRequest{RPCHeader: in.g.rpcHeader()}))
	}
}

// deliver blocks until the main loop takes the request. It drops the request if the member is
// closing: the transport is closed by then, so no sender waits for the response.
func (in *inbox) deliver(call raft.RPC) {
	select {
	case in.calls <- call:
	case <-in.g.closing:
	}
}

// withoutReply returns a request whose response is discarded.
func withoutReply(command any) raft.RPC {
	return raft.RPC{Command: command, RespChan: make(chan raft.RPCResponse, 1)}
}

// rpcHeader returns the header of the Raft messages that this member builds itself.
func (g *raftBackend) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.me.Identity), Addr: []byte(g.streams.Self().String())}
}
