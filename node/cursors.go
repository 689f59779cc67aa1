package node

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/internal/service/trashpositions"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/trash"
)

// subscriptionsShare is the part of the memory limit, as 1/n, for entries that wait for workers.
const subscriptionsShare = 16

// openCursors makes the services of cursors, consumer groups, subscriptions and transactions. Their rounds end as soon as the node begins to close.
func (n *Node) openCursors() {
	n.positions = &trashpositions.Service{Context: n.draining, Meta: n.member, Router: n.router}
	n.cursors = cursors.New(n.draining, cursors.Config{
		Meta: n.member, History: n.router.History, Logs: n.router, AtWriter: n.router.CursorsAtWriter, Restore: n.positions.RestoreCursors,
		HideNames: n.cfg.hidesLogNames(), ReadOnly: n.cfg.ReadOnly, Logger: n.cfg.Logger,
	})
	expiryTime := func() (at fragment.Micros) {
		n.member.View(func(m *fsm.State) { at = n.logs.Trash().Gaps().ExpiryTime(m) })
		return at
	}
	n.groups = groups.New(n.draining, groups.Config{
		Meta: n.member, History: n.router.History, Logs: n.router, Topics: n.router.Topics(), AtWriter: n.atCoordinator, Node: n.member.Name(),
		ExpiryTime: expiryTime,
		Settings:   n.cfg.Kafka.groupSettings(), Journal: n.cfg.Kafka.GroupJournal, HideNames: n.cfg.hidesLogNames(), ReadOnly: n.cfg.ReadOnly, Logger: n.cfg.Logger,
	})
	n.subscriptions = subscriptions.New(n.draining, subscriptions.Config{
		Meta: n.member, History: n.router.History, Logs: n.router, Sources: n.router.Sources(), Watchers: n.router.Topics(), AtWriter: n.router.SubscriptionsAtWriter,
		CacheBytes: n.cfg.MemoryLimit / subscriptionsShare, HideNames: n.cfg.hidesLogNames(), ReadOnly: n.cfg.ReadOnly, Logger: n.cfg.Logger,
	})
	n.positions.Subscriptions = n.subscriptions
	n.positions.Groups = n.groups
	n.positions.Cursors = n.cursors
	n.groups.SampleLag(n.router.WriterTail)
	n.txns = txncoordinator.New(n.draining, txncoordinator.Config{
		Meta: n.member, History: n.router.History, Changed: n.member.Changed, Router: n.router, Topics: n.router.Topics(), Groups: n.groups, Digest: n.router.Streams().Digest,
		Checkpoint: n.checkpoint, Journal: n.cfg.Kafka.GroupJournal, Retention: n.cfg.Kafka.TransactionRetention, ReadOnly: n.cfg.ReadOnly, Logger: n.cfg.Logger,
	})
	n.router.SetTransactions(n.txns.Settle, n.txns.OpenIDs)
	forTrash := trash.Node{Checkpoint: n.checkpoint, Positions: n.positions, HasGroups: n.positions.HasGroups, AbortDeleted: n.txns.AbortDeleted}
	n.router.SetTrash(forTrash, n.txns.PauseCommits)
	n.closers = append(n.closers, func(context.Context) error {
		n.txns.Close()
		n.cursors.Close()
		n.groups.Close()
		n.subscriptions.Close()
		return nil
	})
}

// atCoordinator implements groups.Config.AtWriter.
func (n *Node) atCoordinator(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, groups.Remote) error) error {
	return n.router.CursorsAtWriter(ctx, log, repeatable, func(ctx context.Context, writer logservice.Cursors) error {
		if other, ok := writer.(*client.Service); ok {
			return f(ctx, other.Groups())
		}
		return f(ctx, nil)
	})
}

// expire applies retention, after the holds have followed their cursors.
func (n *Node) expire(ctx context.Context, all bool) ([]fsm.Expiry, error) {
	maintainErr := errors.Join(n.positions.Maintain(ctx), n.cursors.Maintain(ctx, all), n.groups.Maintain(ctx, all), n.txns.Maintain(ctx, all),
		n.subscriptions.Maintain(ctx))
	valuesErr := n.expireSnapshots(ctx, all) // retention waits for its search
	trims, err := n.retention.Run(ctx, all)
	return trims, errors.Join(maintainErr, err, valuesErr)
}

// isInternal reports whether this node knows a log as an internal one.
func (n *Node) isInternal(log fragment.LogID) (internal bool) {
	n.member.View(func(s *fsm.State) {
		l, ok := s.Log(log)
		internal = ok && fsm.Internal(l.Name)
	})
	return internal
}
