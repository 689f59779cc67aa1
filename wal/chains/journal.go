package chains

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
)

const (
	// journalRoomMax bounds the bytes that are only in journals. They hold fewer entries than the 2³² LSNs that a log
	// skips when journals are lost.
	journalRoomMax = 256 << 20
	// journalStall is how long a member may make no progress before it counts as failed.
	journalStall = 3 * time.Second
	// journalLook is how often a chain's members are checked.
	journalLook = 250 * time.Millisecond
	// journalReplace is how long better members must be available before a chain is replaced.
	// It outlasts a node's restart.
	journalReplace = 15 * time.Second
	// JournalRetry is how often logs that fell back to the bucket look for journals again.
	JournalRetry = time.Second
)

// ErrNoJournals means that a journal chain could not be opened. Its logs go to a bucket chain.
var ErrNoJournals = errors.New("no journal chain")

// journals is what a Set knows about journals beyond its chains.
type journals struct {
	// room is separate from the buffer of bucket chains. Otherwise their waiting batches would stop journal logs during
	// an outage of the bucket.
	room     *semaphore.Weighted
	backlog  *fairqueue.Queue // as large as room, since entries are acknowledged before their upload
	inUse    func()           // reports room to Config.OnJournalBuffer
	failures memberFailures

	admitting sync.Mutex // makes the check of the bucket's headroom and a reservation one step

	mu       sync.Mutex
	failed   error // why the last chain could not be opened
	failedAt time.Time
	blocked  map[fragment.Epoch]error // chains that this node cannot seal for lack of journals
}

func (j *journals) init(c *Config) {
	bytes := min(max(c.JournalBufferBytes, BufferBytesMin), journalRoomMax)
	j.room = semaphore.NewWeighted(bytes)
	j.backlog = fairqueue.New(bytes)
	j.inUse = sync.OnceFunc(func() {
		if c.OnJournalBuffer != nil {
			c.OnJournalBuffer(bytes)
		}
	})
	j.blocked = make(map[fragment.Epoch]error)
}

// openFailed keeps logs on bucket chains for a moment, and returns an ErrNoJournals.
func (j *journals) openFailed(err error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.failed, j.failedAt = err, time.Now()
	return fmt.Errorf("%w: %v", ErrNoJournals, err)
}

// replication is the journal of one chain. It implements segment.Journal.
type replication struct {
	*journal.Sender
	members []journalMember
	pool    journal.Buckets // nil unless the members are buckets

	warnedSlow time.Time // only tendJournals uses it

	mu      sync.Mutex
	uploads journal.Timings
}

func (r *replication) Append(n uint64, head, body []byte) { r.Send(n, head, body) }

func (r *replication) identities() (all []string) {
	for _, n := range r.members {
		all = append(all, n.Identity)
	}
	return all
}

// SlotFor returns the slot of the chain that a log belongs on now.
func (s *Set) SlotFor(m *fsm.Log) Slot {
	var k Slot
	if m.Config.Dedicated {
		k.Log = m.ID
	}
	if !m.Journaled() {
		return k
	}
	journaled := Slot{k.Log, true}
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
func (s *Set) candidates() (nodes []journalMember) {
	s.meta.View(func(m *fsm.State) {
		for n := range m.Nodes() {
			if !n.Removed {
				nodes = append(nodes, journalMember{Identity: n.Identity, Boot: n.Boot, Zone: n.Zone})
			}
		}
	})
	var verdicts map[string]health.Verdict
	if s.cfg.Journals.Verdicts != nil {
		verdicts = s.cfg.Journals.Verdicts()
	}
	for i, n := range nodes {
		nodes[i].Up = (n.Identity == s.meta.Self.Node || s.meta.Renews(n.Identity)) && !s.journals.failures.Recent(n)
		verdict, sick := verdicts[n.Identity]
		nodes[i].Slow = sick && slowsJournals(verdict.Cause)
	}
	return nodes
}

// chooseMembers returns the members that a new journal chain would get, or why there can be none.
func (s *Set) chooseMembers() ([]journalMember, error) {
	if s.cfg.Journals == nil {
		return nil, errors.New("this node has no journals")
	}
	if s.cfg.Stateless && !s.usesBuckets() {
		return nil, errors.New("a stateless node has no journals without journal_buckets")
	}
	j := &s.journals
	j.mu.Lock()
	failed, at := j.failed, j.failedAt
	j.mu.Unlock()
	if failed != nil && time.Since(at) < JournalRetry {
		return nil, failed
	}
	if s.cfg.Budget.JournalsSuspended() {
		return nil, errOverBudget
	}
	if s.usesBuckets() {
		return chooseBucketMembers(s.cfg.Journals.Buckets.Status())
	}
	return chooseMembers(s.candidates(), s.meta.Self.Node, s.cfg.Journals.Copies)
}

// grant gets the epoch of a new chain, and the members of a journal chain.
func (s *Set) grant(ctx context.Context, c *Chain, k Slot) (err error) {
	g := fsm.Grant{Window: s.cfg.Window, Log: k.Log}
	if !k.journal {
		c.Epoch, err = s.meta.Grant(ctx, g)
		return err
	}
	c.journal = &replication{}
	if c.journal.members, err = s.chooseMembers(); err != nil {
		return err
	}
	if s.usesBuckets() {
		c.journal.pool = s.cfg.Journals.Buckets
		g.Buckets = c.journal.buckets()
		c.Epoch, err = s.meta.Grant(ctx, g)
		return err
	}
	g.Journals = c.journal.identities()
	c.Epoch, err = s.meta.Grant(ctx, g)
	if errs.Has[*fsm.RemovedError](err) || errs.Has[*fsm.NotFoundError](err) {
		return errors.New(err.Error()) // drop the type: it may concern another node, and must not stop this one
	}
	return err
}

// withJournal adapts the options of a journal chain.
func (s *Set) withJournal(c *Chain, o segment.Options) segment.Options {
	if c.journal == nil {
		return o
	}
	s.journals.inUse()
	o.FlushInterval, o.Room = s.cfg.UploadInterval, s.journals.room
	o.Backlog = s.journals.backlog
	o.JournalCopies = len(c.journal.members)
	publish := o.Durable
	o.Durable = func(f *fragment.Frozen) {
		c.journal.uploaded(time.UnixMicro(int64(f.Head.Time)))
		publish(f)
	}
	o.JournalBuckets = c.journal.buckets()
	opening := time.Now()
	o.Journal = func(committed func(uint64)) segment.Journal {
		c.journal.uploaded(opening) // the first fragment may be a whole upload_interval away
		c.journal.Sender = s.cfg.Journals.Store.NewSender(journal.SenderConfig{Epoch: c.Epoch, Members: s.membersOf(c), Committed: committed})
		return c.journal
	}
	return o
}

func (s *Set) membersOf(c *Chain) []journal.Member {
	if s.usesBuckets() {
		return s.cfg.Journals.Buckets.Members(s.meta.Self.Nonce, c.journal.buckets())
	}
	return s.cfg.Journals.Members(c.journal.identities())
}

// noteFailure keeps a member out of new chains for a while.
func (s *Set) noteFailure(n journalMember, cause error) {
	if s.usesBuckets() {
		s.cfg.Journals.Buckets.Failed(n.Identity, cause)
		return
	}
	s.journals.failures.Add(n)
}

// probeJournals waits until a new chain's first record is committed, so that no log moves to a
// chain that cannot acknowledge.
func (s *Set) probeJournals(ctx context.Context, c *Chain) error {
	if c.journal == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, journalStall)
	defer cancel()
	if held, err := s.AwaitLease(ctx, c); err != nil || !held {
		return err
	}
	c.Writer.Wake()
	if err := awaitSettled(ctx, 0, c.Writer.AfterCommit); err == nil {
		return nil
	}
	var problems []error
	for i, m := range c.journal.Status() {
		if n := c.journal.members[i]; m.Held == 0 {
			s.noteFailure(n, memberProblem(m))
			problems = append(problems, fmt.Errorf("%s: %w", n, memberProblem(m)))
		}
	}
	return fmt.Errorf("too few journals of chain %d work: %w", uint64(c.Epoch), errors.Join(problems...))
}

func memberProblem(m journal.MemberStatus) error {
	if m.Err != nil {
		return m.Err
	}
	return errors.New("it does not answer")
}

// memberFailed reports whether a member takes no records. A full one waits for the bucket.
func memberFailed(m journal.MemberStatus) bool {
	stalled := m.Stalled >= journalStall && !errors.Is(m.Err, journal.ErrFull)
	return stalled || errors.Is(m.Err, journal.ErrDamaged) || errors.Is(m.Err, journal.ErrFailing)
}

// tendJournals ends a journal chain that cannot commit any more, is too slow, or could have better
// members. Its logs then attach to a new journal chain or, failing that, to a bucket chain.
// It runs until the chain is sealed, because a chain that is being retired still needs commits.
func (s *Set) tendJournals(c *Chain) {
	failed := make([]bool, len(c.journal.members))
	leased, best := time.Now(), time.Now() // since when the lease has been held; when there were last no better members
	for retry.Sleep(s.tasks.Context(), journalLook) == nil && c.Writer.Err() == nil {
		if !s.meta.LeaseHeld(c.Epoch) {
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
		s.checkSpeed(c, status)
		s.checkBudget(c)
		next, err := s.chooseMembers()
		if err != nil || !betterMembers(next, working) || s.uploadsAreLate() {
			best = time.Now()
		} else if time.Since(best) >= journalReplace && c.Alive() {
			s.cfg.Logger.Info("replace a journal chain to get better members", "chain", c.Epoch)
			s.Retire(c)
		}
	}
}

// noteFailures records the members that have failed since the last call, and returns those that work.
func (s *Set) noteFailures(c *Chain, status []journal.MemberStatus, failed []bool) (working []journalMember) {
	nodes := s.candidates()
	for i, m := range status {
		n := c.journal.members[i]
		if at := slices.IndexFunc(nodes, func(x journalMember) bool { return x.Identity == n.Identity }); at >= 0 {
			n = nodes[at]
		}
		was := failed[i]
		switch failed[i] = memberFailed(m); {
		case !failed[i]:
			n.Up = true
			working = append(working, n)
		case !was:
			s.noteFailure(n, memberProblem(m))
			s.cfg.Logger.Warn("a journal of a chain has failed", "chain", c.Epoch, "member", n.String(), "err", memberProblem(m))
		}
	}
	return working
}

// endJournalChain stops a chain that cannot commit, and seals it from this node's memory.
func (s *Set) endJournalChain(c *Chain, fenced bool) {
	if !fenced {
		s.cfg.Logger.Warn("too few journals of a chain work; it is sealed, and its logs move", "chain", c.Epoch)
	}
	s.mu.Lock()
	if !s.tasks.Closed() && c.Alive() {
		s.leaveLocked(c)
		s.tasks.Go(func() { s.sealAndSettle(c) })
	}
	s.mu.Unlock()
	c.Writer.Stop()
}

// NoJournals says why no journal chain can be opened now; nil if one can.
func (s *Set) NoJournals() error {
	_, err := s.chooseMembers()
	return err
}

// FailingJournals names each member that takes no records of the chain, and why.
func (c *Chain) FailingJournals() (failing []string) {
	for i, m := range c.journal.Status() {
		if memberFailed(m) {
			failing = append(failing, fmt.Sprintf("%s, chain %d: %v", c.journal.members[i], uint64(c.Epoch), memberProblem(m)))
		}
	}
	return failing
}
