package txncoordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// pageMax keeps a page of ids within a message.
const pageMax = 1000

func notFound(id string) error { return fmt.Errorf("transactional id %q: %w", id, api.ErrNotFound) }

// awaitProbes gives a new coordinator a moment to learn which transactions are open.
func (c *coordinator) awaitProbes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for t := range c.active {
		if t.open.inherited && c.awaitDelivery(ctx, t) != nil {
			return
		}
	}
}

// unmarkedLogs returns the participants that have no marker yet.
func (t *transaction) unmarkedLogs() []fragment.LogID {
	var undelivered []fragment.LogID
	if t.delivery != nil {
		undelivered = t.delivery.logs
	}
	return union(slices.Collect(maps.Keys(t.open.joined)), undelivered)
}

func (t *transaction) describe() *logv1.Transaction {
	r := t.row
	state := t.state()
	d := &logv1.Transaction{
		Id: r.id, State: string(state), ProducerId: r.producer.ID, Epoch: int32(r.producer.Epoch), TimeoutMicros: r.timeout.Microseconds(),
		UpdatedMicros: int64(r.updated), EndedBy: causeNames[r.last.cause],
	}
	switch state {
	case stateOngoing:
		d.BeganMicros = int64(t.open.began)
	case statePrepareCommit, statePrepareAbort:
		d.BeganMicros = int64(cmp.Or(t.delivery.began, r.updated))
	}
	if r.acks != nil {
		d.Sequence = new(r.sequence)
	}
	return d
}

// describeFully adds the participants, and why a marker is missing.
func (c *coordinator) describeFully(t *transaction) *logv1.Transaction {
	d := t.describe()
	c.service.cfg.Meta.View(func(m *fsm.State) {
		for _, log := range t.unmarkedLogs() {
			l, ok := m.Log(log)
			if !ok {
				continue
			}
			if fsm.Internal(l.Name) {
				d.Offsets = true
			} else {
				d.Logs = append(d.Logs, l.Name)
			}
		}
	})
	if t.delivery != nil && t.delivery.err != nil {
		d.Problem = strings.ToValidUTF8(t.delivery.err.Error(), "?")
	}
	return d
}

func byID(a, b *logv1.Transaction) int { return cmp.Compare(a.Id, b.Id) }

// list returns the first matching ids, up to one more than a page. The extra one shows that another page follows.
func (c *coordinator) list(r *logv1.ListTransactionsRequest) (all []*logv1.Transaction) {
	for _, t := range c.ids {
		if t.matches(r) {
			all = append(all, t.describe())
		}
	}
	slices.SortFunc(all, byID)
	return all[:min(len(all), pageMax+1)]
}

// matches reports whether a request lists the id. Anonymous ids are listed only while they are unfinished.
func (t *transaction) matches(r *logv1.ListTransactionsRequest) bool {
	id := t.row.id
	if !t.row.exists() || id <= r.GetAfter() || !strings.HasPrefix(id, r.GetPrefix()) {
		return false
	}
	onlyUnfinished := r.GetOpen() || strings.HasPrefix(id, txn.AnonymousPrefix)
	if onlyUnfinished && t.isFinished() {
		return false
	}
	return r.GetLogId() == 0 || slices.Contains(t.unmarkedLogs(), fragment.LogID(r.GetLogId()))
}

// ListHere returns the ids of Kafka producers that this node coordinates. A shard that waits at a loss has no coordinator.
func (s *Service) ListHere(ctx context.Context) (all []*logv1.Transaction, _ error) {
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	for shard := range s.shards.Choose(true) {
		c, err := s.coordinator(ctx, shard)
		if c == nil && errors.Is(err, errNotCoordinator) || c.awaitedLoss() != nil {
			continue
		}
		if err != nil {
			return nil, err
		}
		c.mu.Lock()
		c.awaitProbes(ctx)
		for _, t := range c.ids {
			if t.row.exists() && !t.row.atomic {
				all = append(all, t.describe())
			}
		}
		c.mu.Unlock()
	}
	return all, nil
}

// Show describes an id, with the logs that the caller may know of.
func (s *Service) Show(ctx context.Context, caller *auth.Call, id string) (*logv1.Transaction, error) {
	if err := cmp.Or(txn.CheckID(id), caller.AllowTransaction(id)); err != nil {
		return nil, err
	}
	a, err := s.callExistingShard(ctx, ShardOf(id), &peerv1.TransactRequest{Id: id, Call: &peerv1.TransactRequest_Describe{}})
	if err != nil {
		return nil, err
	}
	d := a.Transactions[0]
	d.Logs = slices.DeleteFunc(d.Logs, func(log string) bool { return !caller.Sees(log) })
	if d.Problem != "" && !caller.IsAdmin() {
		d.Problem = "a log does not take its marker; an administrator sees why"
	}
	return d, nil
}
