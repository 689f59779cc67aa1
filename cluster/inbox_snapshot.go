package cluster

import (
	"io"

	"github.com/hashicorp/raft"
)

// skipCovered removes from a request the entries that the local snapshot, which ends at index
// covered, already contains. They are committed, so every valid leader has the same ones. Raft
// would look for them in its log, refuse the request and be sent the snapshot again,
// endlessly.
func skipCovered(r *raft.AppendEntriesRequest, covered uint64) {
	if covered == 0 || r.PrevLogEntry > covered {
		return
	}
	sent := uint64(len(r.Entries))
	// Local entries beyond the request were not compared with the leader's, so they must not
	// be committed.
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+sent)
	r.Entries = r.Entries[min(sent, covered-r.PrevLogEntry):]
	r.PrevLogEntry, r.PrevLogTerm = 0, 0 // nothing to compare
}

// hasApplied reports whether a snapshot holds nothing new, for example because it was delayed
// in the network. Raft would install it anyway, which would roll the metadata back.
func (in *inbox) hasApplied(r *raft.InstallSnapshotRequest) bool {
	// Once the main loop has taken this heartbeat, it has finished the previous request, so
	// AppliedIndex is current.
	in.deliver(withoutReply(&raft.AppendEntriesRequest{RPCHeader: r.RPCHeader, Term: r.Term}))
	return r.LastLogIndex <= in.g.raft.AppliedIndex()
}

// skipSnapshot discards a snapshot, and responds as if it had been installed.
func (in *inbox) skipSnapshot(call raft.RPC, r *raft.InstallSnapshotRequest) {
	_, err := io.Copy(io.Discard, call.Reader)
	term := in.g.raft.CurrentTerm()
	call.Respond(&raft.InstallSnapshotResponse{RPCHeader: in.g.rpcHeader(), Term: term, Success: r.Term >= term}, err)
}
