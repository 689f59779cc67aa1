package wal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/journal"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/internal/members"
)

const (
	// journalRoomMax bounds what rests on journals alone. It holds fewer entries than the
	// 2³² LSNs that a log skips when journals are lost.
	journalRoomMax = 256 << 20
	// journalStall is how long a member may make no progress before it counts as failed.
	journalStall = 3 * time.Second
	// journalLook is how often a chain's members are checked.
	journalLook = 250 * time.Millisecond
	// journalReplace is how long better members must be available before a chain is replaced.
	// It outlasts a node's restart.
	journalReplace = 15 * time.Second
	// journalRetry is how often logs that fell back to the bucket look for journals again.
	journalRetry = time.Second
)

// errNoJournals means that a journal chain could not be opened. Its logs go to a bucket chain.
var errNoJournals = errors.New("no journal chain")

// journalMeta is the part of a Meta that journal chains need.
type journalMeta interface {
	GrantJournaled(ctx context.Context, window uint32, log fragment.LogID, journals []string) (fragment.Epoch, error)
	Renews(identity string) bool
}

// journals is what a Service knows about journals beyond its chains.
type journals struct {
	// room is separate from that of bucket chains, whose waiting batches would otherwise
	// stop journal logs while the bucket is away.
	room     *semaphore.Weighted
	inUse    func() // reports room to Config.OnJournalBuffer
	failures members.Failures
	fellBack chan struct{} // wakes watchFallback

	mu       sync.Mutex
	failed   error // why the last chain could not be opened
	failedAt time.Time
	blocked  map[fragment.Epoch]error // chains that this node cannot seal for lack of journals
}

func (j *journals) init(c *Config) {
	bytes := min(max(c.BufferBytes, bufferBytesMin), journalRoomMax)
	j.room = semaphore.NewWeighted(bytes)
	j.inUse = sync.OnceFunc(func() {
		if c.OnJournalBuffer != nil {
			c.OnJournalBuffer(bytes)
		}
	})
	j.fellBack = make(chan struct{}, 1)
	j.blocked = make(map[fragment.Epoch]error)
}

// openFailed keeps logs on bucket chains for a moment, and returns an errNoJournals.
func (j *journals) openFailed(err error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.failed, j.failedAt = err, time.Now()
	return fmt.Errorf("%w: %v", errNoJournals, err)
}

// replication is the journal of one chain. It implements segment.Journal.
type replication struct {
	*journal.Sender
	members []members.Node
}

func (r *replication) Append(n uint64, head, body []byte) { r.Send(n, head, body) }

func (r *replication) identities() (all []string) {
	for _, n := range r.members {
		all = append(all, n.Identity)
	}
	return all
}

// slotFor returns the slot of the chain that a log belongs on now.
func (s *Service) slotFor(m *fsm.Log) slotKey {
	var k slotKey
	if m.Config.Dedicated {
		k.log = m.ID
	}
	if !m.Config.Journal {
		return k
	}
	journaled := slotKey{k.log, true}
	s.mu.RLock()
	open := s.slots[journaled] != nil
	s.mu.RUnlock()
	if open {
		return journaled
	}
	if _, err := s.chooseMembers(); err == nil {
		return journaled
	}
	return k
}

// candidates lists the nodes of the cluster.
func (s *Service) candidates() (nodes []members.Node) {
	s.cfg.Meta.View(func(m *fsm.State) {
		for n := range m.Nodes() {
			if !n.Removed {
				nodes = append(nodes, members.Node{Identity: n.Identity, Boot: n.Boot, Zone: n.Zone})
			}
		}
	})
	for i, n := range nodes {
		nodes[i].Up = (n.Identity == s.cfg.Identity.Node || s.cfg.Meta.(journalMeta).Renews(n.Identity)) && !s.journals.failures.Recent(n)
	}
	return nodes
}

// chooseMembers returns the members that a new journal chain would get, or why there can be none.
func (s *Service) chooseMembers() ([]members.Node, error) {
	if _, ok := s.cfg.Meta.(journalMeta); !ok || s.cfg.Journals == nil {
		return nil, errors.New("this node has no journals")
	}
	j := &s.journals
	j.mu.Lock()
	failed, at := j.failed, j.failedAt
	j.mu.Unlock()
	if failed != nil && time.Since(at) < journalRetry {
		return nil, failed
	}
	return members.Choose(s.candidates(), s.cfg.Identity.Node, s.cfg.Journals.Copies)
}

// grant gets the epoch of a new chain, and the members of a journal chain.
func (s *Service) grant(ctx context.Context, c *chain, k slotKey) (err error) {
	if !k.journal {
		c.epoch, err = s.cfg.Meta.Grant(ctx, s.cfg.Window, k.log)
		return err
	}
	c.journal = &replication{}
	if c.journal.members, err = s.chooseMembers(); err != nil {
		return err
	}
	c.epoch, err = s.cfg.Meta.(journalMeta).GrantJournaled(ctx, s.cfg.Window, k.log, c.journal.identities())
	if typed[*fsm.RemovedError](err) || typed[*fsm.NotFoundError](err) {
		return errors.New(err.Error()) // it may be about another node, and must not stop this one
	}
	return err
}

// withJournal adapts the options of a journal chain.
func (s *Service) withJournal(c *chain, o segment.Options) segment.Options {
	if c.journal == nil {
		return o
	}
	s.journals.inUse()
	o.FlushInterval, o.Room = s.cfg.UploadInterval, s.journals.room
	o.Journal = func(committed func(uint64)) segment.Journal {
		c.journal.Sender = s.cfg.Journals.Store.NewSender(journal.SenderConfig{
			Epoch: c.epoch, Members: s.cfg.Journals.Members(c.journal.identities()), Committed: committed,
		})
		return c.journal
	}
	return o
}

// probeJournals waits until a new chain's first record is committed, so that no log moves to a
// chain that cannot acknowledge.
func (s *Service) probeJournals(ctx context.Context, c *chain) error {
	if c.journal == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, journalStall)
	defer cancel()
	if held, err := s.leased(ctx, c); err != nil || !held {
		return err
	}
	c.writer.Wake()
	if err := awaitSettled(ctx, 0, c.writer.AfterCommit); err == nil {
		return nil
	}
	var problems []error
	for i, m := range c.journal.Status() {
		if n := c.journal.members[i]; m.Held == 0 {
			s.journals.failures.Add(n)
			problems = append(problems, fmt.Errorf("node %s: %w", n.Identity, memberProblem(m)))
		}
	}
	return fmt.Errorf("too few journals of chain %d work: %w", uint64(c.epoch), errors.Join(problems...))
}

func memberProblem(m journal.MemberStatus) error {
	if m.Err != nil {
		return m.Err
	}
	return errors.New("it does not answer")
}

// memberFailed reports whether a member takes no records. A full one waits for the bucket.
func memberFailed(m journal.MemberStatus) bool {
	return errors.Is(m.Err, journal.ErrDamaged) || m.Stalled >= journalStall && !errors.Is(m.Err, journal.ErrFull)
}

// tendJournals ends a journal chain that cannot commit any more, or that could have better
// members. Its logs then attach to a new journal chain or, failing that, to a bucket chain.
// It runs until the chain is sealed, because a chain that is being retired still needs commits.
func (s *Service) tendJournals(c *chain) {
	failed := make([]bool, len(c.journal.members))
	leased, best := time.Now(), time.Now() // since when the lease is held; when no members were better
	for retry.Sleep(s.ctx, journalLook) == nil && c.writer.Err() == nil {
		if !s.cfg.Meta.LeaseHeld(c.epoch) {
			leased = time.Now() // this node may be the one that is cut off
		}
		status := c.journal.Status()
		fenced := slices.ContainsFunc(status, func(m journal.MemberStatus) bool { return errors.Is(m.Err, journal.ErrFenced) })
		if !fenced && time.Since(leased) < journalStall {
			continue
		}
		working := s.noteFailures(c, status, failed)
		if fenced || len(working) < journal.Quorum(len(status)) {
			s.endJournalChain(c, fenced)
			return
		}
		// Replacing a chain needs the bucket. Without it, appends go on only on this one.
		next, err := s.chooseMembers()
		if err != nil || !members.Better(next, working) || s.cfg.Journals.Store.Stats().OldestAge > s.cfg.UploadInterval+journalStall {
			best = time.Now()
		} else if time.Since(best) >= journalReplace && c.alive() {
			s.cfg.Logger.Info("replace a journal chain to get better members", "chain", c.epoch)
			s.retire(c)
		}
	}
}

// noteFailures records the members that have failed since the last call, and returns those that work.
func (s *Service) noteFailures(c *chain, status []journal.MemberStatus, failed []bool) (working []members.Node) {
	nodes := s.candidates()
	for i, m := range status {
		n := c.journal.members[i]
		if at := slices.IndexFunc(nodes, func(x members.Node) bool { return x.Identity == n.Identity }); at >= 0 {
			n = nodes[at]
		}
		was := failed[i]
		switch failed[i] = memberFailed(m); {
		case !failed[i]:
			n.Up = true
			working = append(working, n)
		case !was:
			s.journals.failures.Add(n)
			s.cfg.Logger.Warn("a journal of a chain has failed", "chain", c.epoch, "node", n.Identity, "err", memberProblem(m))
		}
	}
	return working
}

// endJournalChain stops a chain that cannot commit, and seals it from this node's memory.
func (s *Service) endJournalChain(c *chain, fenced bool) {
	if !fenced {
		s.cfg.Logger.Warn("too few journals of a chain work; it is sealed, and its logs move", "chain", c.epoch)
	}
	s.mu.Lock()
	if !s.closed && c.alive() {
		s.leaveLocked(c)
		s.wg.Go(func() { s.sealAndSettle(c) })
	}
	s.mu.Unlock()
	c.writer.Stop()
}

// fallsBack reports whether a log that asks for journals is on a bucket chain.
func (l *log) fallsBack() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wantsJournal && l.chain != nil && l.chain.journal == nil
}

// noteFallback wakes watchFallback if a log needs it.
func (s *Service) noteFallback(l *log) {
	if l.fallsBack() {
		select {
		case s.journals.fellBack <- struct{}{}:
		default:
		}
	}
}

// watchFallback brings logs back to journal chains once there can be one. The metadata do not
// change when a node's journal works again.
func (s *Service) watchFallback() {
	for {
		select {
		case <-s.journals.fellBack:
		case <-s.ctx.Done():
			return
		}
		if retry.Sleep(s.ctx, journalRetry) != nil {
			return
		}
		for _, l := range s.attachedLogs() {
			if l.fallsBack() {
				s.lookAtLog(l)
			}
		}
	}
}
