package reading

import (
	"context"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A read at the default level is linearizable, with two differences (see api.Level.ByDefault). If it may end below the
// tail that this node knows, it puts its confirmation off until it gets to that tail or to an open transaction. And it
// waits for open transactions only for a while.

// SetTransactionIDs gives the service its way to name open transactions.
func (s *Service) SetTransactionIDs(ids txn.OpenIDs) { s.transactionIDs.Store(&ids) }

// putsOffConfirmation reports whether a read tries to start without a confirmation. At a read-only instance, the bound on
// the lag counts from the moment at which the read gets to the tail.
func (s *Service) putsOffConfirmation(r api.ReadRequest) bool {
	if s.meta.ReadOnly {
		return r.Level.ByDefault && !r.Follow && r.From != api.FromTail && r.From != api.FromLast
	}
	return api.MayEndBelowTail(r)
}

// startUnconfirmed is startOf by the tail that this node knows. False: the read needs its confirmation at once.
func (s *Service) startUnconfirmed(ctx context.Context, l *Log, r api.ReadRequest) (start, tail fragment.LSN, ok bool, err error) {
	r.Level.Linearizable = false
	if s.meta.ReadOnly {
		start, tail, err = s.startOrReach(ctx, l, r)
		return start, tail, true, err
	}
	r.Level.MaxLag = anyLag
	start, tail, err = s.startOf(ctx, l, r)
	if errs.Has[*api.BeyondTailError](err) && ctx.Err() == nil {
		return 0, 0, false, nil
	}
	emptyRange := r.From != api.FromTime && r.To != 0 && r.To <= tail
	return start, tail, start < tail || emptyRange, err
}

// confirm makes the confirmation that the stream has put off.
func (st *stream) confirm(ctx context.Context) error {
	tail, _, err := st.s.Tail(ctx, st.l, api.DefaultLevel())
	if err != nil {
		return err
	}
	st.unconfirmed = false
	st.promised = max(st.promised, tail)
	return nil
}

// awaitPromised waits for the end of a transaction, as long as the read's level allows. waited is the time that the read
// has spent on earlier transactions.
func (s *Service) awaitPromised(ctx context.Context, l *Log, first fragment.LSN, r api.ReadRequest, waited *time.Duration) error {
	if !r.Level.ByDefault || r.Follow {
		return s.awaitMarkerOrWriter(ctx, l, first, r.Level.MaxLag)
	}
	began := time.Now()
	waiting, cancel := context.WithTimeout(ctx, api.TransactionWait-*waited)
	defer cancel()
	err := s.awaitTransactionEnd(waiting, l, first, r.Level.MaxLag)
	*waited += time.Since(began)
	if err == nil || waiting.Err() == nil || ctx.Err() != nil {
		return err
	}
	*waited = 0 // the caller may try again
	if !visibility.Undecided(l.Txns(), first) {
		return nil
	}
	return s.errOpenTransaction(ctx, l.id, l.name, first)
}

// errOpenTransaction ends a read that has waited in vain at an LSN.
func (s *Service) errOpenTransaction(ctx context.Context, log fragment.LogID, name string, at fragment.LSN) error {
	open := &api.OpenTransactionError{LSN: at, Log: name, LogID: log}
	if ids := s.transactionIDs.Load(); ids != nil {
		open.Transactions = strings.Join((*ids)(ctx, log), ", ")
	}
	return open
}
