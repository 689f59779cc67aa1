package cluster

import (
	"io"

	"github.com/hashicorp/raft"
)

// skipCovered takes out of a request what a snapshot up to an index covers. That is
// committed, so every leader that raft listens to has the same. Raft would look for it in
// its log, refuse the request, be sent the snapshot again, and so on without an end.
func skipCovered(r *raft.AppendEntriesRequest, covered uint64) {
	if covered == 0 || r.PrevLogEntry > covered {
		return
	}
	sent := uint64(len(r.Entries))
	// What the log has beyond the request was not compared, and may not be the leader's.
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+sent)
	r.Entries = r.Entries[min(sent, covered-r.PrevLogEntry):]
	r.PrevLogEntry, r.PrevLogTerm = 0, 0 // nothing to compare
}

// hasApplied says whether a snapshot holds nothing new, as one that was late on its way.
// Raft would install it, and the metadata would go back in time.
func (in *inbox) hasApplied(r *raft.InstallSnapshotRequest) bool {
	// When the main loop takes this heartbeat, it is done with the request before.
	in.deliver(unawaited(&raft.AppendEntriesRequest{RPCHeader: r.RPCHeader, Term: r.Term}))
	return r.LastLogIndex <= in.m.raft.AppliedIndex()
}

// passOver answers as if the snapshot had been installed.
func (in *inbox) passOver(call raft.RPC, r *raft.InstallSnapshotRequest) {
	_, err := io.Copy(io.Discard, call.Reader)
	term := in.m.raft.CurrentTerm()
	call.Respond(&raft.InstallSnapshotResponse{RPCHeader: in.m.rpcHeader(), Term: term, Success: r.Term >= term}, err)
}
