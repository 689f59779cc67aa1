package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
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
	prefixRepeats    = "prefix: repeated entries" // in pages that say so

	prefixTrims         = "prefix: trims reported"
	prefixTrimErrors    = "prefix: trims reported as an error"
	prefixDeletions     = "prefix: deleted logs reported"
	prefixMayHaveMissed = "prefix: pages that cannot tell what an exact position has missed"
)

const savedViewsMax = 4 // of each kind

// prefixFollower follows a prefix through one node after another. It checks that each entry comes once and in order
// (prefix_view.go), and leaves the contents and the gaps to prefixAudit.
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
	sawExact bool   // what exactPositions last found while all nodes were up
}

// run makes calls until ctx ends.
func (f *prefixFollower) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, oneOf(rnd, f.span/40, f.span/40, f.span/4, f.span)) {
		c := &prefixCall{prefixFollower: f, client: f.dialled, through: "the network", rnd: rnd, follow: rnd.IntN(5) > 0}
		c.strict = rnd.IntN(2) == 0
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
		missedTombstones := c.strict && errs.Has[*wpd.MissedDeletionsError](err) // a call that is not strict will go on
		if err != nil && !expected && !missedTombstones {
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
	strict  bool // without AllowIncomplete
	atTail  bool // it starts there, with a new view

	exact    bool // its node had the feature level of exact positions before it began
	began    time.Duration
	from     string
	inBucket map[wpd.LogID]logEnd  // before the call
	previous map[wpd.LogID]wpd.LSN // the last of each log in this call
	caughtUp bool
}

func (c *prefixCall) String() string {
	return fmt.Sprintf("the read of prefix %q through %s (strict: %t), begun at %.1fs from %s", c.prefix, c.through, c.strict, c.began.Seconds(), c.from)
}

// resumesItself reports whether the client may replace the node's call at any time.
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

// exactPositions reports whether all nodes are known to have the feature level of exact positions.
func (f *prefixFollower) exactPositions() bool {
	if !f.w.upgrades() {
		return true
	}
	exact := true
	for _, k := range f.w.keepers {
		up := k.node.Node()
		if up == nil {
			return f.sawExact
		}
		node.MemberOf(up).View(func(s *fsm.State) { exact = exact && s.Require(api.LevelExactPositions) == nil })
	}
	f.sawExact = exact
	return exact
}

// run reads until the stream or ctx ends.
func (c *prefixCall) run(ctx context.Context) (err error) {
	c.began = time.Since(c.w.start)
	c.from = c.view.position
	if c.atTail {
		c.from = api.PrefixTail
	}
	c.exact = c.exactPositions()
	c.view.inexact = c.view.inexact || !c.exact
	c.inBucket = c.audit.knownEnds(c.prefix, c.mayWrite)
	c.previous = make(map[wpd.LogID]wpd.LSN)
	stream, err := c.client.Service().ReadPrefix(ctx, api.PrefixRequest{Prefix: c.prefix, From: c.from, Follow: c.follow, AllowIncomplete: !c.strict, AllowStale: true})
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
		trim, trimmed := errors.AsType[*api.PrefixTrimError](err)
		switch {
		case trimmed:
			err = c.applyTrimError(trim, stream.Position())
		case errors.Is(err, io.EOF) && (c.follow || !c.caughtUp):
			return fmt.Errorf("it has ended; Follow: %t, CaughtUp: %t", c.follow, c.caughtUp)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case page.Position == "" || page.Position != stream.Position():
			return fmt.Errorf("a page has the position %q, and its stream %q", page.Position, stream.Position())
		default:
			err = c.apply(page)
		}
		if err != nil {
			return err
		}
		if trimmed && c.rnd != nil && c.rnd.IntN(3) == 0 { // the next call goes on from the error's position
			return nil
		}
		c.linger(ctx, stream)
	}
}

// startAtTail makes a new view, and appends an entry that the view needs.
func (c *prefixCall) startAtTail(ctx context.Context, position string) {
	c.view = newView(position)
	c.view.beforeTail = c.inBucket
	c.view.started = time.Now()
	c.view.inexact = !c.exact
	c.w.did(prefixTailStarts, 1)
	time.Sleep(time.Microsecond) // so that the entry is later than the start
	c.accounts.append(ctx, oneOf(c.rnd, c.accounts.logs...))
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
