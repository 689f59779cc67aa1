package server

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/logservice"
)

// waitingAppends bounds the bytes of the AppendEntries, AppendIf and AppendRecords calls that wait for their outcome.
// It is safe for concurrent use.
type waitingAppends struct {
	pool     *listenerbudget.Pool
	journals logservice.Router
}

// newWaitingAppends puts the reserves on top, so that one log can have all of bytes.
func newWaitingAppends(bytes int64, journals logservice.Router) *waitingAppends {
	reserve := bytes / 8
	pool := listenerbudget.NewPool(bytes+2*reserve, listenerbudget.Exact).Reserving(int(reserve))
	return &waitingAppends{pool: pool, journals: journals}
}

// holdOf returns the empty Hold of a call, which has only one. Release must follow.
func (w *waitingAppends) holdOf(ctx context.Context) *listenerbudget.Hold {
	c := callOf(ctx)
	c.appended = w.pool.HoldValue()
	return &c.appended
}

// ownerOf returns whose bytes a call takes that appends to a log.
func (w *waitingAppends) ownerOf(ctx context.Context, log fragment.LogID) listenerbudget.Owner {
	journal := w.pool.Crowded() && w.journals.WantsJournals(log)
	return listenerbudget.Owner{Tenant: auth.From(ctx).Tenant(), Log: log, Journal: journal}
}

// ownerOfName is ownerOf for a log that may not exist yet.
func (w *waitingAppends) ownerOfName(ctx context.Context, name string) listenerbudget.Owner {
	journal := w.pool.Crowded() && w.journals.WantsJournalsByName(name)
	return listenerbudget.Owner{Tenant: auth.From(ctx).Tenant(), Flow: name, Journal: journal}
}
