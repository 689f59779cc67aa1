package wal

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/trash"
	"github.com/wpd-io/wpd/wal/txn"
)

const (
	abortsAtOnce = 64
	// idsNamedMax bounds the transactional ids in a warning.
	idsNamedMax = 10
	// nextLog stands for the id of a log that is yet to be created.
	nextLog fragment.LogID = math.MaxUint64
)

// tailsBetweenCommits returns tails of the logs that the item follows, which split no commit; nil if it needs none.
func (r *trashRestore) tailsBetweenCommits(ctx context.Context) ([]fragment.LSN, error) {
	var living []*fsm.Log
	r.meta.View(func(m *fsm.State) {
		for _, copied := range r.item.Logs {
			if l, ok := m.Log(copied.ID); ok && copied.Tail == 0 && m.UsesTransactions() {
				living = append(living, l)
			}
		}
	})
	if len(living) < len(r.item.Logs) || r.node.Tails == nil {
		return nil, nil
	}
	tails, err := r.node.Tails(ctx, living)
	if err != nil { // not wrapped: the error is about a living log, and not about the item
		return nil, fmt.Errorf("%w: find where %q ends: %v", api.ErrUnavailable, r.item.Name(), err)
	}
	return tails, r.reload(ctx, nil) // the item must have the extents up to there
}

// endTransactions deals with the transactions that are open where the item ends. A fork counts them as aborted,
// unless the item has their commit.
func (r *trashRestore) endTransactions(ctx context.Context, states []fragment.LogState, ends []fragment.LSN) error {
	if r.item.Reason != fsm.TrashDeleted {
		r.warnOfOpenAtEnd(states, ends)
		return nil
	}
	ended, err := r.abortDeleted(ctx, states)
	if err != nil { // not wrapped: the error is about a coordinator, and not about the item
		return fmt.Errorf("%w: abort the transactions that were open in %q: %v", api.ErrUnavailable, r.item.Name(), err)
	}
	var forced, split []trash.EndedTxn
	for _, t := range ended {
		if !t.Aborted {
			split = append(split, t)
		} else if t.Forced {
			forced = append(forced, t)
		}
	}
	if len(forced) > 0 {
		r.warn("Transactions that were open at the deletion are aborted in all their topics, so their producers must repeat them%s.", idsOf(ctx, forced))
	}
	if len(split) > 0 {
		r.warn("%q does not show the records of transactions that were open at the deletion, although they may have committed in other topics%s.",
			r.answer.Name, idsOf(ctx, split))
	}
	return nil
}

// abortDeleted aborts the undecided transactions of deleted logs, which would otherwise commit without that part.
// It returns those that the restored logs do not show.
// A caller that only copies the item may not end the transactions of its owner.
func (r *trashRestore) abortDeleted(ctx context.Context, states []fragment.LogState) ([]trash.EndedTxn, error) {
	type key struct {
		producer int64
		serial   uint64
	}
	seen := map[key]bool{}
	var open []fragment.OpenTxn
	var logs []fragment.LogID // one for each of open
	for p, state := range states {
		for _, o := range state.Txns.AllOpen() {
			if k := (key{o.Producer, o.Serial}); !seen[k] && !hasCommitted(r.item, r.item.Logs[p].Log, o, nextLog) {
				seen[k] = true
				open = append(open, o)
				logs = append(logs, r.item.Logs[p].ID)
			}
		}
	}
	ended := make([]trash.EndedTxn, len(open))
	if r.copies || r.node.AbortDeleted == nil {
		return ended, nil
	}
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(abortsAtOnce)
	for i, o := range open {
		g.Go(func() (err error) {
			ended[i], err = r.node.AbortDeleted(each, logs[i], o)
			return err
		})
	}
	if err := g.Wait(); err != nil || len(open) == 0 {
		return nil, err
	}
	if err := r.reload(ctx, nil); err != nil { // a coordinator has given the item each commit that it has forgotten
		return nil, err
	}
	var hidden []trash.EndedTxn
	for i, o := range open {
		if !r.item.HasCommit(o.Producer, o.Serial, nextLog) {
			hidden = append(hidden, ended[i])
		}
	}
	return hidden, nil
}

// idsOf returns the end of a sentence, with the transactional ids that the caller may know of.
func idsOf(ctx context.Context, all []trash.EndedTxn) string {
	var ids []string
	for _, t := range all {
		named := t.ID != "" && !strings.HasPrefix(t.ID, txn.AnonymousPrefix)
		if named && auth.From(ctx).AllowTransaction(t.ID) == nil {
			ids = append(ids, strconv.Quote(t.ID))
		}
	}
	if len(ids) == 0 {
		return ""
	}
	slices.Sort(ids)
	ids = ids[:min(len(ids), idsNamedMax)]
	text := ": " + strings.Join(ids, ", ")
	if more := len(all) - len(ids); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// warnOfOpenAtEnd is for logs that have lived on, and take the markers. A state from beyond the end does
// not tell what was open there, so then the warning is given for every log that has had transactions.
func (r *trashRestore) warnOfOpenAtEnd(states []fragment.LogState, ends []fragment.LSN) {
	for p, state := range states {
		grown := state.End > ends[p]
		if len(state.Txns.AllOpen()) > 0 || grown && state.Txns != nil {
			r.warn("%q does not show the records of any transaction that was open where it ends, even if that commits in the original.", r.answer.Name)
			return
		}
	}
}
