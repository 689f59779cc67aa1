package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// quietTransport sends fewer empty requests to members without a vote. Raft sends each member
// about 25 a second, and one more whenever the leader confirms itself, as it does for every
// lease renewal: their number would grow with the square of the cluster's size.
//
// If a request tells a non-voter nothing new, it is not sent, and Raft gets that member's
// recent response again. This is safe: only voters count for commits and confirmations, and
// the followerTracker sees only real responses. The member still hears from the leader twice
// per Config.Heartbeat.
type quietTransport struct {
	raftTransport
	g *raftBackend

	mu   sync.Mutex
	last map[raft.ServerID]exchange // only for non-voters
}

// exchange is the last replication request that a member accepted.
type exchange struct {
	term, index, commit uint64 // index is that of the member's last entry afterwards
	response            raft.AppendEntriesResponse
	sent                time.Time
	beat                time.Time // when that request or a later heartbeat was sent
}

func newQuietTransport(t raftTransport, g *raftBackend) *quietTransport {
	return &quietTransport{raftTransport: t, g: g, last: make(map[raft.ServerID]exchange)}
}

// AppendEntries implements raft.Transport.
func (t *quietTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	now, heartbeat := time.Now(), args.PrevLogEntry == 0 && len(args.Entries) == 0
	t.mu.Lock()
	x, known := t.last[id]
	t.mu.Unlock()
	if known && x.term == args.Term && len(args.Entries) == 0 {
		// Heartbeats wait longer, so that they are sent only while replication is held up.
		every := t.g.config.Heartbeat
		repeats := args.PrevLogEntry == x.index && args.LeaderCommitIndex == x.commit && now.Sub(x.sent) < every/4
		if (repeats || heartbeat && now.Sub(x.beat) < every/3) && t.nonVoter(id) {
			*resp = x.response
			return nil
		}
	}
	err := t.raftTransport.AppendEntries(id, target, args, resp)
	accepted := err == nil && resp.Success && t.nonVoter(id)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch x, known = t.last[id]; {
	case !accepted:
		delete(t.last, id)
	case !heartbeat:
		index := args.PrevLogEntry + uint64(len(args.Entries))
		t.last[id] = exchange{term: args.Term, index: index, commit: args.LeaderCommitIndex, response: *resp, sent: now, beat: now}
	case known:
		x.beat = now
		t.last[id] = x
	}
	return err
}

func (t *quietTransport) nonVoter(id raft.ServerID) bool {
	return slices.ContainsFunc(t.g.servers(), func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Nonvoter })
}
