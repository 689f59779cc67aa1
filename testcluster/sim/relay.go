package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
)

const (
	inputs      = "inputs"
	results     = "results" // it has journals
	relayCursor = "relay"
	// relayRoundsMax bounds the cost of a backup that faults delay.
	relayRoundsMax = 30
)

// relay appends an input, appends its result, and commits a cursor past the input. Each step begins
// as soon as the one before is acknowledged, so a backup that is not of one moment has an effect
// without its cause. The other clients pause too long to show that.
type relay struct {
	w               *world
	inputs, results *wpd.Log
	running         sync.WaitGroup
	rounds          int
	commits         []commit      // by position
	committed       atomic.Uint64 // the last position that was acknowledged
}

// commit has the ledger's moments of a commit.
type commit struct {
	position    wpd.LSN
	result      wpd.LSN // the entry that preceded it
	sent, acked int     // acked is 0 if the outcome is unknown
}

func newRelay(ctx context.Context, w *world) (r *relay, err error) {
	r = &relay{w: w}
	client := w.Dial("relay")
	if r.inputs, err = client.Create(ctx, inputs, wpd.LogConfig{}); err != nil {
		return nil, err
	}
	r.results, err = client.Create(ctx, results, wpd.LogConfig{Durability: wpd.DurabilityJournal})
	return r, err
}

// start returns after the first round, or its failure. The relay goes on until stop is called.
// wait must follow.
func (r *relay) start(ctx context.Context) (stop func()) {
	var stopped atomic.Bool
	first := make(chan struct{})
	started := sync.OnceFunc(func() { close(first) })
	r.running.Go(func() {
		defer started()
		ctx, cancel := context.WithTimeout(ctx, 2*callSpan)
		defer cancel()
		err := r.run(ctx, func() bool {
			started()
			return !stopped.Load()
		})
		// An open that was given up can arrive late, and fence the next reader.
		if err != nil && ctx.Err() == nil && !excused(err) && !errs.Has[*wpd.FencedError](err) {
			r.w.Errorf("the relay: %v", err)
		}
	})
	<-first
	return func() { stopped.Store(true) }
}

func (r *relay) wait() { r.running.Wait() }

// run calls more after each round.
func (r *relay) run(ctx context.Context, more func() bool) error {
	in, err := r.inputs.Writer(ctx)
	if err != nil {
		return err
	}
	defer r.w.closing.Go(func() { _ = in.Close() }) // the ledger has every outcome
	out, err := r.results.Writer(ctx)
	if err != nil {
		return err
	}
	defer r.w.closing.Go(func() { _ = out.Close() })
	cursor, err := r.inputs.CursorReader(ctx, relayCursor, wpd.Earliest)
	if err != nil {
		return err
	}
	defer cursor.Close()
	for range relayRoundsMax {
		if err := r.round(ctx, in, out, cursor); err != nil || !more() {
			return err
		}
	}
	return nil
}

func (r *relay) round(ctx context.Context, in, out *wpd.Writer, cursor *wpd.CursorReader) error {
	r.rounds++
	producer := fmt.Sprint("relay-", r.rounds)
	input, err := r.w.appendEntry(ctx, in, inputs, producer)
	if err != nil {
		return err
	}
	result, err := r.w.appendEntry(ctx, out, results, producer)
	if err != nil {
		return err
	}
	c := commit{position: input + 1, result: result, sent: r.w.ledger.Now()}
	if err = cursor.CommitTo(ctx, c.position); err == nil {
		c.acked = r.w.ledger.Now()
		r.committed.Store(uint64(c.position))
	}
	r.commits = append(r.commits, c)
	return err
}

// promise returns the check of the cursor in a copy that begins now.
func (r *relay) promise() recoveryCheck {
	committed := wpd.LSN(r.committed.Load())
	return func(ctx context.Context, recovered *recoveredCluster) error {
		at, err := relayPosition(ctx, recovered.Client())
		if err != nil {
			return fmt.Errorf("cursor %s: %w", relayCursor, err)
		}
		if at < committed {
			return fmt.Errorf("cursor %s is at %d, although %d was acknowledged", relayCursor, at, committed)
		}
		if !recovered.OneMoment() {
			return nil
		}
		return r.checkCauses(recovered, at)
	}
}

// checkCauses checks that a recovered cursor is neither ahead of the entries nor behind them.
func (r *relay) checkCauses(recovered *recoveredCluster, at wpd.LSN) error {
	lastSent := recovered.LastSent()
	for _, c := range r.commits {
		if c.position == at {
			if err := c.checkCauses(recovered); err != nil {
				return fmt.Errorf("cursor %s at %d lacks its cause: %w", relayCursor, at, err)
			}
		}
		if c.position > at && c.acked != 0 && c.acked < lastSent {
			return fmt.Errorf("an entry lacks its cause: it was sent after cursor %s had reached %d, which is at %d", relayCursor, c.position, at)
		}
	}
	return nil
}

// checkCauses lets a commit outlive its result only if the recovery has said so.
func (c commit) checkCauses(recovered *recoveredCluster) error {
	lost := slices.ContainsFunc(recovered.Report.Lost, func(l adopt.LostRange) bool { return l.Name == results && l.From <= c.result })
	named := slices.ContainsFunc(recovered.Report.MayBeAhead, func(p adopt.AheadPosition) bool { return p.Name == relayCursor })
	if lost && !named {
		return fmt.Errorf("result %d is lost, and the recovery names only %+v", c.result, recovered.Report.MayBeAhead)
	}
	return recovered.HoldsAllUntil(c.sent)
}

// relayPosition returns 0 if there is no cursor.
func relayPosition(ctx context.Context, client *wpd.Client) (wpd.LSN, error) {
	var cursor wpd.Cursor
	log, err := client.Log(ctx, inputs)
	if err == nil {
		cursor, err = log.Cursor(ctx, relayCursor)
	}
	if errors.Is(err, wpd.ErrNotFound) {
		return 0, nil
	}
	return cursor.Next, err
}
