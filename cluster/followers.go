package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/internal/base/waits"
)

// followerTracker records the followers' responses to this member's AppendEntries requests:
// when each last responded, and which request it last accepted. Raft's own VerifyLeader cannot
// confirm leadership for a read. It counts responses of non-voters, and responses to requests
// that were sent before the call.
type followerTracker struct {
	mu      sync.Mutex
	sent    uint64                           // the number of the last request sent
	byID    map[raft.ServerID]followerStatus // by follower
	updated waits.Signal                     // fires when a follower accepts a request
}

// followerStatus is what the leader knows from one follower's responses.
type followerStatus struct {
	at   time.Time // its latest response, successful or not
	last uint64    // its last raft index then
	// The term and the number of the latest request that it accepted; 0 if there is none.
	term, sent uint64
	replicated time.Time // see followerTracker.replicated
}

// begin numbers a request that is about to be sent.
func (f *followerTracker) begin() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent++
	return f.sent
}

// lastSent returns the number of the last request. All later requests get higher ones.
func (f *followerTracker) lastSent() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sent
}

// record stores a follower's response to the request with the given term and number.
func (f *followerTracker) record(from raft.ServerID, term, sent uint64, resp *raft.AppendEntriesResponse) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.byID[from]
	x.at, x.last = time.Now(), resp.LastLog
	if later := term > x.term || term == x.term && sent > x.sent; later && resp.Success && resp.Term == term {
		x.term, x.sent = term, sent
		f.updated.Fire()
	}
	if f.byID == nil {
		f.byID = make(map[raft.ServerID]followerStatus)
	}
	f.byID[from] = x
}

// get returns a follower's status.
func (f *followerTracker) get(id raft.ServerID) (followerStatus, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x, ok := f.byID[id]
	return x, ok
}

// retain forgets all but these servers.
func (f *followerTracker) retain(servers []raft.Server) {
	f.mu.Lock()
	defer f.mu.Unlock()
	kept := make(map[raft.ServerID]followerStatus, len(servers))
	for _, s := range servers {
		if x, ok := f.byID[s.ID]; ok {
			kept[s.ID] = x
		}
	}
	f.byID = kept
}

// majority reports whether most voters, counting self, have accepted a request of this term
// with a number above since. updated is closed when that may have changed.
func (f *followerTracker) majority(servers []raft.Server, self raft.ServerID, term, since uint64) (yes bool, updated <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	voters, agree := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if x := f.byID[s.ID]; s.ID == self || x.term == term && x.sent > since {
			agree++
		}
	}
	return agree > voters/2, f.updated.Wait()
}

// replicated records that a follower accepted a request other than a heartbeat. Raft sends
// such requests at least six times per Config.Heartbeat, even when it has no entries.
func (f *followerTracker) replicated(from raft.ServerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x, ok := f.byID[from]; ok {
		x.replicated = time.Now()
		f.byID[from] = x
		f.updated.Fire()
	}
}

// furthest returns the server with the longest Raft log among those that have replicated since
// the given time, or nil. updated is closed when that may have changed.
func (f *followerTracker) furthest(servers []raft.Server, since time.Time) (best *raft.Server, updated <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, s := range servers {
		if x := f.byID[s.ID]; x.replicated.After(since) && (best == nil || x.last > f.byID[best.ID].last) {
			best = &servers[i]
		}
	}
	return best, f.updated.Wait()
}
