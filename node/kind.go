package node

import (
	"cmp"
	"context"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/maintenance/gc/save"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal"
)

// kind has the steps in which a node with Raft, a stateless node and a read-only instance
// differ. Open calls the first six once each, in this order.
type kind interface {
	// checkStore checks the bucket, or begins to. The function that it returns waits for the result.
	checkStore(context.Context, *blobstore.Bucket) (wait func() error)
	// useStore waits for the check, if it must. Node.store and Node.reserve are set when it returns.
	useStore(*blobstore.Bucket) error
	// prepareMember completes the configuration of the metadata.
	prepareMember(*cluster.Config)
	// prepareLogs sets Node.saver, and completes the configuration of the logs. The metadata are open.
	prepareLogs(context.Context, *wal.Config) error
	// superviseLogs starts what watches the open logs, and adds their closers.
	superviseLogs() error
	// startServices starts the background work of streams and transactions.
	startServices()

	// ready is Node.Ready once the logs are open.
	ready(context.Context, *wal.Service) error
	// knownReady is ready as far as it is known without a request.
	knownReady() error
}

func chooseKind(n *Node) kind {
	switch {
	case n.cfg.ReadOnly:
		return &readOnlyKind{n: n}
	case n.cfg.Stateless:
		return statelessKind{writerKind{n}}
	}
	return raftKind{writerKind{n}}
}

// writerKind is what raftKind and statelessKind have in common.
type writerKind struct{ n *Node }

func (k writerKind) checkStore(ctx context.Context, store *blobstore.Bucket) func() error {
	n := k.n
	n.store = n.reserveSpace(store)
	if n.reserve.Outlasts() { // that of an earlier process may be the only space for the check
		store = n.store
	}
	return n.cfg.startStoreCheck(ctx, store)
}

// prepareWrites is the common part of prepareLogs.
func (k writerKind) prepareWrites(logs *wal.Config) {
	n := k.n
	n.saver = &save.Saver{Store: n.reserve.FailFast(), Meta: n.member, Full: n.reserve.Full, Logger: n.cfg.Logger}
	logs.EncryptByDefault = logs.EncryptByDefault || n.cfg.Encryption.NewLogs
	if n.peers != nil {
		logs.Peers = n.peers
	}
	logs.Admit = n.admit
	logs.Budget = n.budget
	logs.ScrubStore = n.store.Background()
	logs.Identity.Boot = n.member.Boot()
	logs.Identity.Nonce = n.member.Nonce()
}

// serveJournalBuckets is the common, last part of prepareLogs.
func (k writerKind) serveJournalBuckets(ctx context.Context, journals *journal.Cluster) error {
	n := k.n
	return n.journals.buckets.serve(ctx, n.draining, n.member, journals, n.wg.Go)
}

// superviseWrites is the common, last part of superviseLogs.
func (k writerKind) superviseWrites() {
	n := k.n
	n.departure = &departure{
		member: n.member, logs: n.logs, logger: n.cfg.Logger, closeTimeout: n.cfg.CloseTimeout, spawn: n.wg.Go, stopsToo: n.stopsToo,
	}
	n.closers = append(n.closers, n.departure.brieflyWithoutBucket(n.withSaver(n.departure.closeLogs)))
	n.wg.Go(func() { n.measurements.open(n.store, n.member.Identity()) })
	n.closers = append(n.closers, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, n.cfg.CloseTimeout/4)
		defer cancel()
		n.job.wait(ctx)
		n.measurements.close(ctx)
		return nil
	})
}

func (k writerKind) startServices() {
	k.n.wg.Go(k.n.cfg.Jobs.Add(k.n.draining, k.n.router.Streams().Sweep()))
	k.n.txns.Start()
}

func (k writerKind) ready(ctx context.Context, logs *wal.Service) error {
	return k.n.readyToWrite(ctx, logs)
}

func (k writerKind) knownReady() error { return cmp.Or(k.n.logs.Ready(), drainRefusal(k.n)) }

// raftKind is a node that keeps its metadata with Raft, alone or in a cluster.
type raftKind struct{ writerKind }

func (k raftKind) useStore(*blobstore.Bucket) error { return k.n.storeChecked() }

// prepareMember has nothing to do, because Raft is the default.
func (raftKind) prepareMember(*cluster.Config) {}

func (k raftKind) prepareLogs(ctx context.Context, logs *wal.Config) (err error) {
	k.prepareWrites(logs)
	n := k.n
	if logs.Journals, err = n.openJournals(); err != nil {
		return err
	}
	if n.peers != nil {
		watched := n.sensors.attach(n.member, n.store, &n.outages, logs.Journals.Store, n.cfg.Logger)
		n.closers = append(n.closers, n.sensors.close)
		logs.Store = withdrawingBucket{watched, n.router.Withdrawal()}
	}
	return k.serveJournalBuckets(ctx, logs.Journals)
}

func (k raftKind) superviseLogs() error {
	n := k.n
	n.wg.Go(func() { n.watch(n.draining) })
	recovery := watchForRecovery(n.store.Background(), n.member, recoveryCheckEvery, &n.outages, n.cfg.Logger)
	n.wg.Go(n.cfg.Jobs.Add(n.draining, recovery))
	k.superviseWrites()
	return nil
}
