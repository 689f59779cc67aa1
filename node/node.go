package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/frontend/transfers"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/internal/maintenance/gc/save"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/tokenstore"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/internal/service/trashpositions"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/retention"
)

// Node is a running node. It is safe for concurrent use.
type Node struct {
	cfg     Config
	kind    kind
	plan    listenerbudget.Plan
	started time.Time

	grpcListener, httpListener net.Listener // nil: none
	grpcAddr                   string       // what others are told; empty: there are none

	kafkaListeners []kafkaEndpoint // the default one first

	credentials credentials
	auth        *auth.Authorizer // nil: calls are neither checked nor audited

	httpMetrics []prometheus.Collector // of the HTTP API, which serves before metrics are registered

	store         *blobstore.Bucket
	budget        *requestbudget.Budget // nil: none
	keys          keys.Store
	keyStore      keyAdmin
	reserve       *reserve.Store
	member        *cluster.Member
	history       positions.History
	logs          *wal.Service
	gc            *gc.Service
	gcOpen        atomic.Bool // gc is set; Status may run earlier
	saver         *save.Saver
	retention     *retention.Service
	cursors       *cursors.Service
	subscriptions *subscriptions.Service
	groups        *groups.Service
	positions     *trashpositions.Service
	txns          *txncoordinator.Service
	router        *router.Router
	transfers     logservice.Transfers
	peers         *peers      // nil: there are none
	reach         *reachWatch // nil without peers
	mover         *mover
	departure     *departure // nil on a read-only instance
	client        *wpd.Client
	server        *server.Server // nil without a listener and without the console
	early         error          // why it could not be served before the node was open
	served        chan struct{}  // closed once Open has succeeded
	done          chan struct{}  // see Done
	job           exclusiveJob
	check         storeCheck
	stallCheck    storeCheck // with less patience
	outages       health.Outage
	drained       atomic.Bool // it takes no logs: see setDraining

	storeChecked func() error  // waits for the check of the bucket at the start
	overdueDone  chan struct{} // closed when the work of startOverdue has ended; nil: there was none

	journals     localJournals
	sensors      sensors
	measurements measurements
	collector    collector
	requests     requestHistory

	closers  []func(context.Context) error // in the order of opening; ctx ends with the close timeout
	stopping context.Context               // ends when Close begins
	stop     context.CancelFunc
	draining context.Context // ends when the node takes no new calls: after the hand-over, or when it is superseded
	drain    context.CancelFunc
	closing  context.Context // ends when Close gives up, or has ended
	giveUp   context.CancelFunc
	wg       sync.WaitGroup
	once     sync.Once
	err      error
}

// Open starts a node. It opens the bucket, the metadata, the logs and then the listeners. Metrics
// and health checks are served from the start, so a node that is waiting for other nodes reports
// that it is alive. Open returns when appends and reads can begin. After a crash, it first seals
// the chains of the previous run. If the store throttles requests, Open waits for about a minute
// for each read. ctx bounds only the call to Open.
//
// Errors say what is wrong with an address (*InsecureError, or the operating system's error), with the bucket
// (package drivers; *BucketError, *UnsafeBucketError, ErrNoDeployment), with the data directory or whether it
// belongs to the bucket (package cluster), with the keys (*KeyError), or with what the bucket holds (package
// segment).
func Open(ctx context.Context, c Config) (_ *Node, err error) {
	if err := c.validate(); err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	n := &Node{cfg: c, started: time.Now()}
	n.journals.opened = make(chan struct{})
	n.served = make(chan struct{})
	n.done = make(chan struct{})
	n.kind = chooseKind(n)
	n.fitLimits()
	n.useSpareMemory()
	n.collector.init(n)
	n.stopping, n.stop = context.WithCancel(context.Background())
	n.draining, n.drain = context.WithCancel(context.Background())
	n.closing, n.giveUp = context.WithCancel(context.Background())
	n.job = exclusiveJob{stopping: n.stopping, draining: n.draining}
	n.measurements = measurements{
		cfg: &n.cfg, job: &n.job, stopping: n.stopping, draining: n.draining, closing: n.closing, swept: make(chan struct{}),
	}
	n.router = router.New(router.Config{
		Draining: n.draining, Closing: n.closing, LeaseTTL: c.Cluster.LeaseTTL, Zone: c.Cluster.Zone, Logger: c.Logger,
		Superseded: func() error { return supersededBy(n.member) },
		Verdicts:   func() map[string]health.Verdict { return cluster.Verdicts(n.member) },
		ErrRefused: cluster.ErrRefused,
	})
	// Transfers need only logs, and must exist before the listeners and the other parts do.
	n.transfers = transfers.New(n.router, clientService{Router: n.router, collector: &n.collector}, n.cfg.MemoryLimit)
	defer func() {
		if err == nil {
			return
		}
		if n.member != nil && errors.Is(n.member.Err(), ErrSuperseded) && !errors.Is(err, ErrSuperseded) {
			err = fmt.Errorf("%w: %w", ErrSuperseded, err) // after any other error, a supervisor would start it again
		}
		err = fmt.Errorf("open node: %w", errors.Join(err, n.Close()))
	}()
	n.credentials.cfg = &n.cfg
	if err := n.credentials.load(); err != nil {
		return nil, &CredentialsError{Err: err}
	}
	if err := n.openAuth(); err != nil {
		return nil, &CredentialsError{Err: err}
	}
	if err := n.takeAddresses(); err != nil {
		return nil, err
	}
	n.serveHTTP()
	if err := n.openLogs(ctx); err != nil {
		return nil, err
	}
	if n.peers == nil {
		n.openCursors()
	}
	if err := n.registerMetrics(); err != nil {
		return nil, err
	}
	if err := n.openGC(); err != nil {
		return nil, err
	}
	n.sampleRequests()
	if !n.cfg.Stateless && !n.cfg.ReadOnly {
		n.wg.Go(func() { n.journals.buckets.warnOfUnsealable(n.draining, n.member, n.cfg.Logger) })
	}
	n.router.Start(n.logs, n.history)
	n.kind.startServices()
	n.client = wpd.NewClient(clientService{n.router, &n.collector, tokenstore.New(n.member), n.txns, n.cursors, n.subscriptions})
	n.client.SetTracerProvider(c.TracerProvider)
	n.closers = append(n.closers, n.closeClient)
	if n.peers != nil {
		n.openService()
		n.wg.Go(func() { withdrawWhileSick(n.draining, n.member, n.router.Withdrawal()) })
	} else if err := n.serveGRPC(); err != nil {
		return nil, err
	}
	n.startOverdue()
	n.wg.Go(n.signalDone)
	close(n.served)
	return n, nil
}

// openLogs opens the bucket, the metadata and the logs.
func (n *Node) openLogs(ctx context.Context) (err error) {
	c := &n.cfg
	store, closeStore, err := c.openNodeStore(ctx)
	if err != nil {
		return err
	}
	n.closers = append(n.closers, func(context.Context) error { return closeStore() })
	n.storeChecked = n.kind.checkStore(ctx, store)
	defer func() { err = cmp.Or(n.storeChecked(), err) }()
	if err := n.kind.useStore(store); err != nil {
		return err
	}
	n.budget = n.requestBudget()
	n.journals.buckets = c.openJournalBuckets(ctx, n.store, n.budget)
	n.closers = append(n.closers, n.journals.buckets.set.Close)
	logs := wal.Config{Settings: c.Log}
	logs.PrefetchBytes = c.prefetchBytes(store)
	finishKeys, err := n.openKeys(ctx)
	if err != nil {
		return err
	}
	if logs.DiskCache, err = n.openMemberAndDiskCache(ctx); err != nil {
		return err
	}
	if n.keys, err = finishKeys(); err != nil {
		return err
	}
	logs.Keys = n.keys
	logs.Store = n.store
	logs.Meta = n.member
	logs.Jobs = c.Jobs
	logs.Logger = c.Logger
	logs.Registerer = c.Registerer
	logs.Identity = metadata.Identity{Cluster: n.member.ClusterID(), Incarnation: n.member.Incarnation(), Node: n.member.Identity()}
	if err := n.kind.prepareLogs(ctx, &logs); err != nil {
		return err
	}
	if n.logs, err = wal.Open(ctx, logs); err != nil {
		return explainUnsealed(ctx, n.member, err)
	}
	n.journals.buckets.set.ForgetSlots() // the earlier chains are sealed
	return n.kind.superviseLogs()
}

// watch stops writing when the metadata has failed. After a recovery or a takeover it ends reads too,
// because they would lack newer entries.
func (n *Node) watch(ctx context.Context) {
	select {
	case <-n.member.Failed():
		if err := superseded(n.member); err != nil {
			n.router.Refuse(err)
			n.drain() // cursors, groups and transactions would wait for a next writer
			n.logs.Fail(err)
			return
		}
		n.logs.Fail(n.member.Err())
	case <-ctx.Done():
	}
}

// closeClient waits for what the program's writers have under way, whatever the flush interval is.
func (n *Node) closeClient(ctx context.Context) error {
	flushCtx, cancel := context.WithCancel(ctx)
	var flushing sync.WaitGroup
	defer flushing.Wait()
	defer cancel()
	flushing.Go(func() { n.flushUntil(flushCtx, flushCtx.Done()) })
	return n.client.Shutdown(ctx)
}

// Client returns the client of this node. It is closed with the node.
func (n *Node) Client() *wpd.Client { return n.client }

// Logs returns this node's engine, which has fewer calls than Client and forwards none to other nodes.
func (n *Node) Logs() *wal.Service { return n.logs }

// Failed returns a channel that is closed when the node can no longer write: its chain holds a
// foreign object, its metadata can't be trusted, or one of its listeners has ended. Err says why.
// The caller should then close the node. If its bucket was recovered elsewhere, Err is a
// *cluster.OverError, and all calls fail with that cause, reads too.
func (n *Node) Failed() <-chan struct{} { return n.logs.Failed() }

// Done returns a channel that is closed when the node has failed, or when Close is called. A
// stateless node fails about a second after a newer instance has started. All its calls then return
// ErrSuperseded, and the program should close it and exit. Opening it again would take the bucket
// back.
func (n *Node) Done() <-chan struct{} { return n.done }

func (n *Node) signalDone() {
	select {
	case <-n.Failed():
	case <-n.stopping.Done():
	}
	close(n.done)
}

// Err returns the reason why the Failed channel is closed, or nil if the node has not failed. A call that is
// in flight when the node is superseded fails with that cause too, and also with ErrUncertain if it may have
// taken effect.
func (n *Node) Err() error {
	if errors.Is(n.member.Err(), ErrSuperseded) {
		return superseded(n.member)
	}
	return n.logs.Err()
}

// Close drains the node: it accepts no new work from its listeners, finishes the accepted work, flushes,
// seals its chain, saves the metadata in the bucket, and stops, within CloseTimeout. A node of a multi-node
// cluster first hands over its logs and its leadership, while it still serves calls but is no longer ready.
// An error means that something was not flushed, sealed or saved; the next run then does it. It is not an
// error if a seal fails only for lack of a quorum, so a whole cluster can be stopped. A node without peers
// first gives overdue retention and collection up to a quarter of CloseTimeout. Errors of earlier appends are
// reported by their Writer. Close is safe to call more than once.
func (n *Node) Close() error {
	n.once.Do(func() { n.err = n.close() })
	return n.err
}

func (n *Node) close() error {
	n.stop()
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.CloseTimeout)
	defer cancel()
	defer n.giveUp()
	defer context.AfterFunc(ctx, n.giveUp)()
	n.leave(ctx)
	n.awaitOverdue()
	n.drain()
	if n.server != nil {
		n.server.Drain()
	}
	var errs []error
	for i := len(n.closers) - 1; i >= 0; i-- {
		errs = append(errs, n.closers[i](ctx))
	}
	n.wg.Wait()
	return errors.Join(errs...)
}
