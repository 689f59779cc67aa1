package sim

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	operatorPause = 2 * time.Minute  // at most, between two actions of an operator
	pauseSpan     = 20 * time.Second // at most, for which collection is paused
)

// operate runs whole cycles on random nodes, and pauses and resumes collection, until ctx ends.
func (w *world) operate(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, operatorPause) {
		if rnd.IntN(4) > 0 && !w.rareCycles() {
			w.onSomeNode(ctx, rnd, "whole cycle", oneOf(rnd, cycleBesideTrash, cycleBesideTrash, w.purges.cycle))
			continue
		}
		w.onSomeNode(ctx, rnd, "pause", pause)
		sleepUpTo(ctx, rnd, pauseSpan)
		for !w.onSomeNode(ctx, rnd, "resume", resume) && sleepUpTo(ctx, rnd, restartPause) {
			continue
		}
	}
}

// moveIdleLogs moves the relay's logs, which get entries only during backups, until ctx ends.
func (w *world) moveIdleLogs(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, operatorPause/2) {
		w.onSomeNode(ctx, rnd, moves, func(ctx context.Context, n *node.Node) error {
			to := name(rnd.IntN(len(w.keepers)))
			return moveLog(ctx, n, oneOf(rnd, inputs, results), to)
		})
	}
}

func moveLog(ctx context.Context, n *node.Node, log, to string) error {
	_, err := n.MoveLog(ctx, log, to)
	if errors.Is(err, wpd.ErrNotFound) { // it would pass for a missing object
		return fmt.Errorf("%s may have been removed: %v", to, err)
	}
	return err
}

// onSomeNode tries an action on a random node, and reports whether it succeeded. Faults may
// make it fail in many ways, but none of them destroys an object.
func (w *world) onSomeNode(ctx context.Context, rnd *rand.Rand, what string, f func(context.Context, *node.Node) error) bool {
	n := w.pickNode(rnd)
	up := n.Node()
	if up == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*faultSpan)
	defer cancel()
	err := f(ctx, up)
	w.logf("%s on %s: %.300v", what, n.Name, err)
	switch {
	case err == nil:
		w.did(what, 1)
	case errors.Is(err, fragment.ErrCorrupt), errors.Is(err, fs.ErrNotExist):
		w.Errorf("%s on %s reports damage, and there is none: %v", what, n.Name, err)
	}
	return err == nil
}

// collectAll runs a whole cycle after the faults have ended. It must succeed, and leave no more of the
// earlier fragments than the last cuts of the open chains hold: a last cut without entries is not
// replaced, and so is not compacted. The nodes write new fragments meanwhile, for example when the
// session of a group's member ends.
func (w *world) collectAll(ctx context.Context) {
	nodes := w.running()
	up := nodes[0].Node()
	before := w.fragmentKeys(ctx)
	err := errors.Join(resume(ctx, up), wholeCycle(ctx, up))
	// A node trusts its clock again only some seconds after a step has ended.
	for err != nil && strings.Contains(err.Error(), "trims nothing by age") && retry.Sleep(ctx, time.Second) == nil {
		err = wholeCycle(ctx, up)
	}
	if err != nil {
		w.Errorf("a whole cycle after all faults have ended: %v", err)
		return
	}
	fragments := slices.DeleteFunc(w.fragmentKeys(ctx), func(key string) bool { return !slices.Contains(before, key) })
	chains := len(nodes)
	node.MemberOf(up).View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.Kind == fsm.KindJournal {
				chains++
			}
		}
	})
	if len(fragments) > chains*cutFragments {
		w.Errorf("a whole cycle has left %d fragments: %s", len(fragments), strings.Join(fragments, " "))
	}
}

// fragmentKeys lists the fragments of all chains.
func (w *world) fragmentKeys(ctx context.Context) []string {
	var fragments []string
	for key, err := range w.Store.List(ctx, fragment.ChainsPrefix(), "") {
		var b []byte
		if err == nil {
			b, _, err = w.Store.ReadRange(ctx, key, 0, fragment.HeadLen)
		}
		if err != nil {
			continue // a background cycle has deleted it meanwhile
		}
		if h, err := fragment.DecodeHead(b); err == nil && h.Kind == fragment.KindFragment {
			fragments = append(fragments, key)
		}
	}
	return fragments
}

func wholeCycle(ctx context.Context, n *node.Node) error {
	_, err := n.Client().Service().RunGC(ctx, logservice.EmptyingCycle)
	return err
}

func cycleBesideTrash(ctx context.Context, n *node.Node) error {
	_, err := n.Client().RunGC(ctx)
	return err
}

// purges remembers when whole cycles may have emptied the trash.
type purges struct {
	running atomic.Int64
	ended   atomic.Int64 // when the last one did, in nanoseconds
}

func (p *purges) cycle(ctx context.Context, n *node.Node) error {
	p.running.Add(1)
	defer p.running.Add(-1)
	err := wholeCycle(ctx, n)
	p.ended.Store(time.Now().UnixNano())
	return err
}

// since reports whether a cycle has run since a time. A purge names its items, so a late one takes no newer item.
func (p *purges) since(t time.Time) bool {
	return p.running.Load() > 0 || p.ended.Load() >= t.UnixNano()
}

func pause(ctx context.Context, n *node.Node) error  { return n.Client().SetGCPaused(ctx, true) }
func resume(ctx context.Context, n *node.Node) error { return n.Client().SetGCPaused(ctx, false) }

// sleepUpTo sleeps for a random time, and reports whether ctx is still live.
func sleepUpTo(ctx context.Context, rnd *rand.Rand, most time.Duration) bool {
	return retry.Sleep(ctx, time.Duration(rnd.Int64N(int64(most)))) == nil
}
