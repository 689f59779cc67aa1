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
func (m *Member) propagateCommits() {
	for {
		select {
		case <-m.committed:
		case <-m.closing:
			return
		}
		last := m.raft.LastIndex()
		pause := time.NewTimer(propagateAfter)
		select {
		case <-pause.C:
		case <-m.closing:
			pause.Stop()
			return
		}
		if m.raft.LastIndex() == last && m.leads() {
			_ = m.barrier(m.raft.CurrentTerm()) // if it fails, followers learn the index later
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
