package shardlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A shard that went on past a loss would store a snapshot without those entries, and a copy that is put back
// could no longer help. So it waits until the loss is repaired or accepted.

// lossRecheck is the least time between two attempts to read a lost entry.
const lossRecheck = 3 * time.Second

// ErrAwaitsLoss is in the errors of such a shard at this node, and in the cause that ends its Term.
var ErrAwaitsLoss = errors.New("they wait until a loss is repaired or accepted, and wpd verify says how")

// awaitedLoss is the loss at which a shard has last stopped. The zero value is none.
type awaitedLoss struct {
	fsm.Range
	err  error
	seen time.Time
}

// admitLoss returns nil if the table may do without some lost entries before tail.
func (sh *Shard) admitLoss(loss *api.DataLossError, tail fragment.LSN) error {
	r := fsm.Range{From: loss.From, To: min(loss.To, tail)}
	if sh.accepted(r) {
		return nil
	}
	// Not wrapped: the caller's own log has lost nothing.
	err := fmt.Errorf("%w: %v", ErrAwaitsLoss, loss)
	if sh.awaited.Range != r {
		sh.set.cfg.Logger.Error(sh.set.cfg.Noun+"s are unavailable", "shard", sh.Name, "err", err)
	}
	sh.awaited = awaitedLoss{Range: r, err: err, seen: time.Now()}
	return err
}

// stillWaits returns the error of the last attempt if another is not due.
func (sh *Shard) stillWaits() error {
	if time.Since(sh.awaited.seen) >= lossRecheck || sh.accepted(sh.awaited.Range) {
		return nil
	}
	return sh.awaited.err
}

func (sh *Shard) accepted(r fsm.Range) (accepted bool) {
	sh.set.cfg.Meta.View(func(m *fsm.State) { accepted = visibility.IsAcceptedLoss(m, sh.Log, r) })
	return accepted
}

// HasAcceptedLoss reports whether an operator has given up entries that the shard's log still keeps.
func (sh *Shard) HasAcceptedLoss() (has bool) {
	sh.set.cfg.Meta.View(func(m *fsm.State) { has = len(visibility.AcceptedLosses(m, sh.Log)) > 0 })
	return has
}

// AwaitedLoss returns why the term could not begin if its shard waits at a loss, and otherwise nil.
func (t *Term) AwaitedLoss() error {
	if cause := context.Cause(t.ctx); errors.Is(cause, ErrAwaitsLoss) {
		return cause
	}
	return nil
}
