package undo

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/trash"
	"github.com/wpd-io/wpd/internal/contract/txn"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	abortsAtOnce = 64
	// idsNamedMax bounds the transactional ids in a warning.
	idsNamedMax = 10
)

// endTransactions deals with the transactions that are open where the item ends. A fork counts them as aborted.
func (r *restore) endTransactions(ctx context.Context, states []fragment.LogState) error {
	if r.item.Reason != fsm.TrashDeleted {
		r.warnOfOpenAtChange(states)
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
// A caller that only copies the item may not end the transactions of its owner.
func (r *restore) abortDeleted(ctx context.Context, states []fragment.LogState) ([]trash.EndedTxn, error) {
	type key struct {
		producer int64
		serial   uint64
	}
	seen := map[key]bool{}
	var open []fragment.OpenTxn
	var logs []fragment.LogID // one for each of open
	for p, state := range states {
		for _, o := range state.Txns.AllOpen() {
			if k := (key{o.Producer, o.Serial}); !seen[k] {
				seen[k] = true
				open = append(open, o)
				logs = append(logs, r.item.Logs[p].ID)
			}
		}
	}
	ended := make([]trash.EndedTxn, len(open))
	if r.copies || r.Node.AbortDeleted == nil {
		return ended, nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(abortsAtOnce)
	for i, o := range open {
		g.Go(func() (err error) {
			ended[i], err = r.Node.AbortDeleted(ctx, logs[i], o)
			return err
		})
	}
	return ended, g.Wait()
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

// warnOfOpenAtChange is for logs that have lived on, and have taken the markers. A state from after the change does
// not tell what was open at it, so then the warning is given for every log that has had transactions.
func (r *restore) warnOfOpenAtChange(states []fragment.LogState) {
	for p, state := range states {
		grown := state.End > endOf(r.item.Logs[p], state)
		if len(state.Txns.AllOpen()) > 0 || grown && state.Txns != nil {
			r.warn("%q does not show the records of any transaction that was open at the change, even if that has committed since.", r.answer.Name)
			return
		}
	}
}
