package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal"
)

// ErrSuperseded means that a newer instance has taken over the bucket of a stateless node. See [Node.Done].
var ErrSuperseded = cluster.ErrSuperseded

// Each confirmation of a stateless node's metadata is a look for its successor, and costs one read.
const (
	// successorCheckEvery costs an idle node about $1 a month.
	successorCheckEvery = 1250 * time.Millisecond
	// successorCheckEveryBusy is for a node that writes. Its successor cannot seal a chain that keeps growing.
	successorCheckEveryBusy = 250 * time.Millisecond
	// tokenCheckEvery is below successorCheckEvery, so that a node with tokens pays for only one of the two.
	tokenCheckEvery = time.Second
)

func (c *Config) validateStateless() error {
	x := &c.Cluster
	inCluster := x.on() || x.GossipListen != "" || len(x.Join) > 0 || x.Expect != 0 || x.Bootstrap
	switch {
	case !c.Stateless:
		return nil
	case c.DataDir != "":
		return errors.New("a stateless node has no data directory, because its state is in the bucket: leave that setting out, or use wpd cluster convert to bring the state there")
	case c.asksForDiskJournals():
		return errors.New("a stateless node has no journals on a disk, because that must outlive the process: leave out journal_dir, journal_size and journal_copies, and see journal_buckets")
	case c.Kafka.GroupJournal && !c.hasJournalBuckets():
		return errors.New("a stateless node has no journals without journal_buckets: set that, or leave out kafka_group_journal")
	case inCluster:
		return errors.New("a stateless node cannot join or found a cluster, because Raft needs a data directory: leave out join, expect, bootstrap and the addresses of Raft and gossip, or use wpd cluster convert")
	}
	return nil
}

// validateOutlivesMachine refuses directories that a stateless node on a remote bucket would lose with its machine.
func (c *Config) validateOutlivesMachine() error {
	if !c.Stateless {
		return nil
	}
	bucket := c.Bucket
	if c.Store != nil {
		bucket = c.Store.URL()
	}
	if dirs := bucketjournal.LostWithMachine(bucket, c.JournalBuckets); len(dirs) > 0 {
		return &bucketjournal.RefusedError{URL: dirs[0], Err: errors.New("it is a directory, but the stateless node's bucket is remote, " +
			"so acknowledged entries would be lost with this machine: name remote journal buckets, or leave out journal_buckets")}
	}
	if keyStore := c.Encryption.KeyStore; bucketurl.Parse(bucket).IsRemote() && bucketurl.Dir(keyStore) != "" {
		return fmt.Errorf("the key store %s is a directory, but the stateless node's bucket is remote, so all encrypted logs would be lost with this machine: "+
			"name a remote key store; wpd key backup copies this one there", keyStore)
	}
	return nil
}

// asksForDiskJournals ignores three copies, because wpd serve sets that by default.
func (c *Config) asksForDiskJournals() bool {
	return c.JournalDir != "" || c.JournalBytes != 0 || c.JournalCopies == 1
}

// statelessKind is a node that keeps its metadata in the bucket.
type statelessKind struct{ writerKind }

// useStore lets the node read its metadata during the check. Only the key store's first step may write.
func (k statelessKind) useStore(*blobstore.Bucket) error {
	if k.n.cfg.Encryption.on() {
		return k.n.storeChecked()
	}
	return nil
}

func (k statelessKind) prepareMember(member *cluster.Config) {
	member.Stateless = true
	member.Budget = k.n.budget
	member.BeforeTakeover = func(ctx context.Context, s *fsm.State) error {
		if check := k.n.keyStore.beforeTakeover; check != nil {
			if err := check(ctx, s); err != nil {
				return err
			}
		}
		return k.n.journals.buckets.beforeTakeover(ctx, s)
	}
	member.Bucket = afterCheck{k.n.store, k.n.storeChecked}
}

func (k statelessKind) prepareLogs(ctx context.Context, logs *wal.Config) (err error) {
	k.prepareWrites(logs)
	logs.Stateless = true
	if logs.Journals, err = k.openJournals(); err != nil {
		return err
	}
	k.n.saveWhileOpening()
	return k.serveJournalBuckets(ctx, logs.Journals)
}

// openJournals returns journals without a disk. Even without journal buckets they can seal a chain whose loss is accepted.
func (k statelessKind) openJournals() (*journal.Cluster, error) {
	n := k.n
	store, err := journal.Open(journal.Options{Logger: n.cfg.Logger})
	if err != nil {
		return nil, err
	}
	absent := func(string) journal.Member {
		return journal.Absent(errors.New("a stateless node has no journals on disks"))
	}
	journals := &journal.Cluster{Store: store, Member: absent, Headroom: n.reserve.LastHeadroom}
	n.journals.member = n.member
	n.journals.store = store
	if !n.cfg.hasJournalBuckets() {
		return journals, nil
	}
	return journals, n.register(store.Collectors()...)
}

// superviseLogs stops the node once it has a successor. That must last until its logs are closed,
// since a deploy often stops the old instance just as the new one starts.
func (k statelessKind) superviseLogs() error {
	n := k.n
	ctx, stop := context.WithCancel(context.Background())
	n.wg.Go(func() { n.watch(ctx) })
	successor := watchForSuccessor(n.member, n.logs.Creates, n.store.CreateFailure, &n.outages, n.cfg.Logger)
	n.wg.Go(n.cfg.Jobs.Add(ctx, successor))
	recovery := watchForRecovery(n.store.Background(), n.member, statelessRecoveryCheckEvery, &n.outages, n.cfg.Logger)
	n.wg.Go(n.cfg.Jobs.Add(ctx, recovery))
	n.closers = append(n.closers, func(context.Context) error {
		stop()
		return nil
	})
	k.superviseWrites()
	return nil
}

// watchForSuccessor returns the job that makes a stateless member fail when its log is fenced, by another
// instance or by a recovery. creates counts the node's fragments.
func watchForSuccessor(m *cluster.Member, creates func() uint64, createFailure func() error, outages *health.Outage, logger *slog.Logger) jobs.Job {
	created := creates()
	failing := false
	return confirmationJob(m, jobs.After(successorCheckEveryBusy), func(ctx context.Context) {
		idle := creates() == created
		if idle && time.Since(cluster.LastConfirm(m)) < successorCheckEvery {
			return
		}
		checked := time.Now()
		created = creates()
		bounded, cancel := context.WithTimeout(ctx, recoveryCheckTimeout)
		err := m.Confirm(bounded)
		cancel()
		if ctx.Err() != nil || m.Err() != nil {
			return
		}
		outages.Observe(checked, err, createFailure())
		if err != nil && !failing {
			logger.Warn("this node cannot check whether a newer instance has taken over its bucket", "err", err)
		}
		failing = err != nil
	})
}
