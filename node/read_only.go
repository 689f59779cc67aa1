package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/internal/maintenance/gc/save"
	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// followStallMax is how long a read-only instance stays ready without a successful look at the metadata.
	followStallMax = 10 * time.Second
	// readOnlyCheckEvery is how often a read-only instance checks that its bucket is still there, and not recovered.
	// It usually learns of a recovery sooner, from the fence in the metadata.
	readOnlyCheckEvery = 30 * time.Second
)

func (c *Config) validateReadOnly() error {
	x := &c.Cluster
	inCluster := x.on() || x.GossipListen != "" || len(x.Join) > 0 || x.Expect != 0 || x.Bootstrap
	switch {
	case !c.ReadOnly:
		return nil
	case c.Stateless:
		return errors.New("an instance is either the stateless node, which writes, or a read-only one: leave one of the two settings out")
	case c.DataDir != "":
		return errors.New("a read-only instance has no data directory, because it reads all state from the bucket: leave that setting out")
	case c.asksForDiskJournals() || c.Kafka.GroupJournal:
		return errors.New("a read-only instance has no journals, because it takes no appends: leave out journal_dir, journal_size, journal_copies and kafka_group_journal")
	case inCluster:
		return errors.New("a read-only instance cannot join or found a cluster, because it only follows a stateless node's bucket: leave out join, expect, bootstrap and the addresses of Raft and gossip")
	case c.Kafka.on():
		return errors.New("a read-only instance has no Kafka listener, because Kafka clients need a broker that leads partitions and coordinates groups: leave that listener out")
	case c.AllowBench:
		return errors.New("a read-only instance cannot measure its bucket, because that writes objects: leave out the setting that allows benches")
	}
	return nil
}

// writable returns api.ErrReadOnly on a read-only instance.
func (n *Node) writable() error {
	if n.cfg.ReadOnly {
		return api.ErrReadOnly
	}
	return nil
}

// readOnlyKind is an instance that follows the bucket of a stateless node.
type readOnlyKind struct {
	n        *Node
	follower *follower // set once the logs are open
}

func (k *readOnlyKind) checkStore(ctx context.Context, store *blobstore.Bucket) func() error {
	err := refuseCopy(ctx, store)
	return func() error { return err }
}

func (k *readOnlyKind) useStore(store *blobstore.Bucket) error {
	if err := k.n.storeChecked(); err != nil {
		return err
	}
	k.n.store = k.n.cfg.guardStore(store)
	k.n.reserve = &reserve.Store{} // it holds no space, and is never full
	return nil
}

func (k *readOnlyKind) prepareMember(member *cluster.Config) { member.ReadOnly = true }

func (k *readOnlyKind) prepareLogs(ctx context.Context, logs *wal.Config) error {
	k.n.saver = &save.Saver{} // it never runs, and has no error
	logs.ReadOnly = true
	buckets := k.n.journals.buckets
	if !buckets.used {
		return nil
	}
	if err := buckets.check(ctx, k.n.member.ClusterID()); err != nil {
		return err
	}
	buckets.set.StartReading()
	logs.Journals = &journal.Cluster{Newest: buckets.set.Newest}
	return nil
}

func (k *readOnlyKind) superviseLogs() error {
	n := k.n
	n.closers = append(n.closers, n.logs.Close, func(ctx context.Context) error {
		n.job.wait(ctx)
		return nil
	})
	k.follower = &follower{member: n.member, logs: n.logs, router: n.router, outages: &n.outages, checkStore: n.checkStore}
	n.wg.Go(func() { k.follower.endWithMetadata(n.draining) })
	n.wg.Go(func() { k.follower.watchBucket(n.draining) })
	return n.register(k.follower.collectors()...)
}

// startServices has nothing to do, because that work writes.
func (k *readOnlyKind) startServices() {}

// ready makes no request, so probes cost nothing.
func (k *readOnlyKind) ready(context.Context, *wal.Service) error { return k.knownReady() }

func (k *readOnlyKind) knownReady() error { return k.follower.readyToRead() }

// guardStore returns a view of a bucket that a read-only instance cannot change, whatever its credentials allow.
func (c *Config) guardStore(b *blobstore.Bucket) *blobstore.Bucket {
	if !c.ReadOnly {
		return b
	}
	return b.Through(func(raw blobstore.Raw) blobstore.Raw { return unwritable{raw, c} })
}

type unwritable struct {
	blobstore.Raw
	cfg *Config
}

func (u unwritable) Create(_ context.Context, key string, _ [][]byte) error { return u.refuse(key) }
func (u unwritable) Delete(_ context.Context, key string) error             { return u.refuse(key) }

// refuse matches blobstore.ErrKey, because a bucket repeats a create after any other error.
func (u unwritable) refuse(key string) error {
	u.cfg.Logger.Error("a read-only instance has tried to change an object, which is a bug; nothing was changed", "key", key)
	return errors.Join(api.ErrReadOnly, blobstore.ErrKey)
}

// follower watches how well a read-only instance follows its bucket.
type follower struct {
	member     *cluster.Member
	logs       *wal.Service
	router     *router.Router
	outages    *health.Outage
	checkStore func(context.Context) error
}

// endWithMetadata ends all calls once the metadata cannot be followed any more, because reads would lack newer entries.
// The error matches ErrClosed, so that the node's own Readers do not retry.
func (f *follower) endWithMetadata(ctx context.Context) {
	select {
	case <-f.member.Failed():
	case <-ctx.Done():
		return
	}
	cause := f.member.Err()
	if over, ok := errors.AsType[*cluster.OverError](cause); ok {
		cause = recoveredError{over}
	}
	err := fmt.Errorf("%w: %w", api.ErrClosed, cause)
	f.router.Refuse(err)
	f.logs.Fail(err)
}

// recoveredError is a *cluster.OverError with the advice that fits a read-only instance.
type recoveredError struct{ over *cluster.OverError }

func (e recoveredError) Error() string {
	return fmt.Sprintf("the bucket was recovered or converted (%s), so this read-only instance has ended: start it again once a stateless node runs there", e.over.Key)
}

func (e recoveredError) Unwrap() error { return e.over }

// watchBucket reports the outcomes of the looks at the metadata to f.outages, and checks the bucket now and then.
func (f *follower) watchBucket(ctx context.Context) {
	checked := time.Now()
	var checkErr error
	for retry.Sleep(ctx, time.Second) == nil && f.member.Err() == nil {
		began := time.Now()
		if checkErr != nil || time.Since(checked) >= readOnlyCheckEvery {
			bounded, cancel := context.WithTimeout(ctx, checkPatience)
			checkErr = f.checkStore(bounded)
			cancel()
			checked = began
		}
		if err := f.followErr(); err != nil {
			f.outages.Observe(f.member.Following().Looked, err, nil)
		} else {
			f.outages.Observe(began, checkErr, nil)
		}
	}
}

// followErr says why the metadata are damaged, or have not been read for long; otherwise it is nil.
func (f *follower) followErr() error {
	p := f.member.Following()
	age := time.Since(p.Looked)
	switch {
	case errors.Is(p.Err, fragment.ErrCorrupt):
		return fmt.Errorf("the metadata cannot be followed: %w", p.Err)
	case age <= followStallMax:
		return nil
	case p.Err != nil:
		return fmt.Errorf("the metadata could not be read for %v: %w", age.Round(time.Second), p.Err)
	}
	return fmt.Errorf("the metadata could not be read for %v: the store has not answered", age.Round(time.Second))
}

// readyToRead is Ready for a read-only instance.
func (f *follower) readyToRead() error {
	if err := f.logs.Ready(); err != nil {
		return err
	}
	err := f.followErr()
	if err == nil {
		_, err = f.outages.Current(nil)
	}
	if err != nil {
		return fmt.Errorf("bucket: %w: %v", api.ErrUnavailable, err)
	}
	return nil
}

// readOnlyStatus returns nil unless the instance is read-only.
func (n *Node) readOnlyStatus() *adminv1.ReadOnly {
	if !n.cfg.ReadOnly {
		return nil
	}
	p := n.member.Following()
	return &adminv1.ReadOnly{LookedMicros: p.Looked.UnixMicro(), ConfirmedMicros: p.Confirmed.UnixMicro()}
}

// readOnlyNode describes a read-only instance, which the metadata do not have.
func (n *Node) readOnlyNode() *adminv1.Node {
	return &adminv1.Node{NodeId: n.member.Name(), Identity: n.member.Identity(), Role: "read-only", Version: n.cfg.Version, Zone: n.cfg.Cluster.Zone}
}

func (f *follower) collectors() []prometheus.Collector {
	var set telemetry.Metrics
	set.GaugeFunc("wpd_node_read_only_lag_seconds", "Time since a read-only instance began its last successful look at the metadata in the bucket. Normally below 2; other nodes lack it.",
		func() float64 { return time.Since(f.member.Following().Looked).Seconds() })
	return set.All
}
