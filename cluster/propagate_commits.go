package cluster

import "time"

// propagateAfter is how long the leader waits for another commit before it issues a
// barrier.
const propagateAfter = 2 * time.Millisecond

// propagateCommits issues a barrier when idle, so followers learn the commit index without
// waiting up to 100 ms. It runs until the member closes.
//
// Raft sends the commit index with the next entry. Without one, a proposal made at a
// follower would wait that long, and a hand-over between two followers twice as long. A
// barrier is an entry that does nothing. A steady stream of commits needs none.
func (g *raftBackend) propagateCommits() {
	for {
		select {
		case <-g.committed:
		case <-g.closing:
			return
		}
		last := g.raft.LastIndex()
		pause := time.NewTimer(propagateAfter)
		select {
		case <-pause.C:
		case <-g.closing:
			pause.Stop()
			return
		}
		if g.raft.LastIndex() == last && g.leads() {
			_ = g.barrier(g.raft.CurrentTerm()) // if it fails, followers learn the index later
		}
	}
}

// noteCommit tells propagateCommits that this leader has committed a command.
func (m *Member) noteCommit() {
	select {
	case m.committed <- struct{}{}:
	default:
	}
}
