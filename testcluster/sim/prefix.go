package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
)

// The keys of Result.Space for the followers of a prefix.
const (
	prefixCalls      = "prefix: calls"
	prefixCatchUps   = "prefix: catch-ups"
	prefixRewinds    = "prefix: resumptions from an old position"
	prefixMidRound   = "prefix: resumptions from within a first round"
	prefixTailStarts = "prefix: starts at the tail"
	prefixStalls     = "prefix: stalls"
	prefixRepeats    = "prefix: repeated entries"
)

const savedViewsMax = 4 // of each kind

// A view is the state of a read model. It goes with a position: the model has applied exactly the pages before that.
type view struct {
	position string
	last     map[wpd.LogID]wpd.LSN // the highest that was applied
	// fromTail says that the model began at the tail. It then needs nothing of the logs that are not in last.
	fromTail bool
	// midRound says that the position is that of a page with entries, before the first catch-up of a read from the start.
	midRound bool
}

func (v view) clone() view {
	v.last = maps.Clone(v.last)
	return v
}

func earliestView() view {
	return view{position: api.PrefixEarliest, last: make(map[wpd.LogID]wpd.LSN)}
}

// prefixFollower follows a prefix through one node after another. It checks the order of what it gets, and leaves the
// contents and the gaps to prefixAudit.
type prefixFollower struct {
	w        *world
	prefix   string
	span     time.Duration // at most, of a stall or an absence; a call takes up to about twice as long
	dialled  *wpd.Client
	audit    *prefixAudit
	accounts *accounts
	view     view
	saved    []view // from earlier moments
	midRound []view // likewise; they are so rare that they would soon be replaced in saved
}

// run makes calls until ctx ends.
func (f *prefixFollower) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, oneOf(rnd, f.span/40, f.span/40, f.span/4, f.span)) {
		c := &prefixCall{prefixFollower: f, client: f.dialled, through: "the network", rnd: rnd, follow: rnd.IntN(5) > 0}
		n := f.w.pickReader(rnd)
		if up := n.Node(); up != nil && rnd.IntN(4) > 0 {
			c.node = up
			c.client = up.Client()
			c.through = n.Name
		}
		switch kind := rnd.IntN(12); {
		case kind == 0:
			c.atTail = true
		case kind < 3 && len(f.midRound) > 0 && rnd.IntN(3) > 0:
			f.rewind(oneOf(rnd, f.midRound...))
		case kind < 3:
			f.view = earliestView()
		case kind < 6 && len(f.saved) > 0:
			f.rewind(oneOf(rnd, f.saved...))
		}
		limited, cancel := context.WithTimeout(ctx, f.span/4+dice{Rand: rnd}.under(2*f.span))
		err := c.run(limited)
		cancel()
		// A node that has not learned of an erasure still looks for the log's key.
		expected := excused(err) || errors.Is(err, wpd.ErrClosed) || errors.Is(err, context.Canceled) || errors.Is(err, wpd.ErrErased)
		if err != nil && !expected {
			f.w.logf("%v has failed", c)
			f.w.Errorf("%v: %v", c, err)
			return
		}
	}
}

func (f *prefixFollower) rewind(to view) {
	f.view = to.clone()
	f.w.did(prefixRewinds, 1)
	if to.midRound {
		f.w.did(prefixMidRound, 1)
	}
}

// save keeps the view. It replaces a random one, so some stay for long.
func (f *prefixFollower) save(rnd *rand.Rand) {
	views := &f.saved
	if f.view.midRound {
		views = &f.midRound
	}
	if len(*views) < savedViewsMax {
		*views = append(*views, f.view.clone())
		return
	}
	(*views)[rnd.IntN(savedViewsMax)] = f.view.clone()
}

// end catches up from the newest position, from all saved ones, and from the start. No fault may be left.
func (f *prefixFollower) end(ctx context.Context, rnd *rand.Rand) error {
	for _, from := range slices.Concat([]view{f.view, earliestView()}, f.saved, f.midRound) {
		n := f.w.pickReader(rnd)
		f.rewind(from)
		c := &prefixCall{prefixFollower: f, node: n.Node(), client: n.Client(), through: n.Name}
		if err := c.run(ctx); err != nil {
			return fmt.Errorf("%v: %w", c, err)
		}
	}
	return nil
}

// prefixCall is one read of a prefix.
type prefixCall struct {
	*prefixFollower
	node    *node.Node // nil: the client is dialled
	client  *wpd.Client
	through string
	rnd     *rand.Rand // nil: the call never stalls, and saves no view
	follow  bool
	atTail  bool // it starts there, with a new view

	began    time.Duration
	from     string
	inBucket map[wpd.LogID]logEnd  // before the call
	previous map[wpd.LogID]wpd.LSN // the last of each log in this call
	caughtUp bool
}

func (c *prefixCall) String() string {
	return fmt.Sprintf("the read of prefix %q through %s, begun at %.1fs from %s", c.prefix, c.through, c.began.Seconds(), c.from)
}

// resumesItself reports whether the client may replace the node's call, so that entries can repeat at any time.
func (c *prefixCall) resumesItself() bool { return c.client == c.dialled }

// writes reports whether the call's node is known to be the writer node of a log.
func (c *prefixCall) writes(id wpd.LogID) (is bool) {
	if c.node == nil {
		return false
	}
	if c.w.stateless { // only read-only instances have no keeper
		return slices.ContainsFunc(c.w.keepers, func(k *keeper) bool { return k.node.Name == c.through })
	}
	node.MemberOf(c.node).View(func(s *fsm.State) {
		l, exists := s.Log(id)
		self, isMember := s.NodeByName(c.through)
		if exists && isMember {
			_, chain, attached := s.Attached(l)
			is = attached && chain.Node == self.Identity
		}
	})
	return is
}

func (c *prefixCall) mayWrite(id wpd.LogID) bool { return c.node == nil || c.writes(id) }

// run reads until the stream or ctx ends.
func (c *prefixCall) run(ctx context.Context) (err error) {
	c.began = time.Since(c.w.start)
	c.from = c.view.position
	if c.atTail {
		c.from = api.PrefixTail
	}
	c.inBucket = c.audit.knownEnds(c.prefix, c.mayWrite)
	c.previous = make(map[wpd.LogID]wpd.LSN)
	stream, err := c.client.Service().ReadPrefix(ctx, api.PrefixRequest{Prefix: c.prefix, From: c.from, Follow: c.follow, AllowIncomplete: true, AllowStale: true})
	if err != nil {
		return err
	}
	defer func() {
		if closed := stream.Close(); closed != nil {
			c.w.Errorf("%v: close: %v", c, closed)
		}
	}()
	c.w.did(prefixCalls, 1)
	if c.atTail {
		c.startAtTail(ctx, stream.Position())
	}
	for {
		page, err := c.next(ctx, stream)
		switch {
		case errors.Is(err, io.EOF) && (c.follow || !c.caughtUp):
			return fmt.Errorf("it has ended; Follow: %t, CaughtUp: %t", c.follow, c.caughtUp)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case page.Position == "" || page.Position != stream.Position():
			return fmt.Errorf("a page has the position %q, and its stream %q", page.Position, stream.Position())
		}
		if err := c.apply(page); err != nil {
			return err
		}
		c.linger(ctx, stream)
	}
}

// startAtTail makes a view that needs all entries from an append on, which it sends after the stream has opened.
func (c *prefixCall) startAtTail(ctx context.Context, position string) {
	c.view = view{position: position, last: make(map[wpd.LogID]wpd.LSN), fromTail: true}
	c.w.did(prefixTailStarts, 1)
	log := oneOf(c.rnd, c.accounts.logs...)
	if lsn, ok := c.accounts.append(ctx, log); ok {
		c.view.last[log.ID()] = lsn - 1
	}
}

// next also uses the stream after the errors that leave it usable.
func (c *prefixCall) next(ctx context.Context, stream api.PrefixStream) (api.PrefixPage, error) {
	for c.rnd != nil && c.rnd.IntN(4) == 0 {
		hasty, cancel := context.WithTimeout(ctx, dice{Rand: c.rnd}.under(100*time.Millisecond))
		page, err := stream.Next(hasty)
		cancel()
		if !excused(err) {
			return page, err
		}
	}
	for {
		page, err := stream.Next(ctx)
		retries := errors.Is(err, wpd.ErrUnavailable) && c.rnd != nil && c.rnd.IntN(2) == 0
		if !retries || !sleepUpTo(ctx, c.rnd, restartPause) {
			return page, err
		}
	}
}

// linger is what the follower does between two pages. While it stalls, compaction and collection overtake it.
func (c *prefixCall) linger(ctx context.Context, stream api.PrefixStream) {
	if c.rnd == nil {
		return
	}
	oneIn := 100
	if !c.caughtUp { // such pages are few
		oneIn = 4
	}
	if c.view.midRound || c.rnd.IntN(oneIn) == 0 {
		c.save(c.rnd)
	}
	if c.rnd.IntN(oneIn) == 0 {
		stream.Release()
	}
	if c.rnd.IntN(2*oneIn) == 0 {
		c.w.did(prefixStalls, 1)
		sleepUpTo(ctx, c.rnd, c.span)
	}
}

func (c *prefixCall) apply(page api.PrefixPage) error {
	if c.caughtUp && (page.CaughtUp || !c.follow) {
		return errors.New("a page that must not exist follows the one that has CaughtUp")
	}
	for _, run := range page.Runs {
		if err := c.applyRun(run); err != nil {
			return fmt.Errorf("log %s with id %d: %w", run.Name, run.Log, err)
		}
	}
	c.view.position = page.Position
	c.view.midRound = c.from == api.PrefixEarliest && len(page.Runs) > 0 && !c.caughtUp && !page.CaughtUp
	if page.CaughtUp {
		c.caughtUp = true
		c.w.did(prefixCatchUps, 1)
		for id, end := range c.inBucket {
			c.pass(id, end.name, end.next, "has caught up without it")
		}
	}
	return nil
}

func (c *prefixCall) applyRun(run api.PrefixRun) error {
	if !strings.HasPrefix(run.Name, c.prefix) || fsm.Internal(run.Name) {
		return errors.New("it is internal, or outside the prefix")
	}
	if len(run.Entries) == 0 {
		return errors.New("it has a run without entries")
	}
	for _, e := range run.Entries {
		if !c.resumesItself() {
			if e.LSN <= c.previous[run.Log] {
				return fmt.Errorf("LSN %d follows LSN %d", e.LSN, c.previous[run.Log])
			}
			if c.atTail && e.LSN < c.inBucket[run.Log].next {
				return fmt.Errorf("LSN %d was in the bucket before the call", e.LSN)
			}
		}
		c.previous[run.Log] = e.LSN
		if err := c.audit.delivered(run.Log, run.Name, e.LSN, digestOf(int64(e.Time), e.Data)); err != nil {
			return err
		}
		if c.writes(run.Log) {
			c.audit.reached(run.Log, run.Name, e.LSN+1)
		}
		last, known := c.view.last[run.Log]
		resumed := !c.atTail || c.resumesItself()
		if c.view.fromTail && !known && resumed {
			continue // it may be from before the tail, and the entries after it need not follow
		}
		if e.LSN <= last {
			c.w.did(prefixRepeats, 1)
			continue
		}
		c.pass(run.Log, run.Name, e.LSN, "has passed over it")
		c.view.last[run.Log] = e.LSN
	}
	return nil
}

// pass tells the audit that the log must have no entry between the last one of the view and before.
func (c *prefixCall) pass(id wpd.LogID, name string, before wpd.LSN, how string) {
	last, known := c.view.last[id]
	if last+1 >= before || c.view.fromTail && !known {
		return
	}
	c.audit.passed(id, name, lsnRange{last + 1, before}, fmt.Sprintf("at %.1fs, %v %s", time.Since(c.w.start).Seconds(), c, how))
}
