package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// restoreWorld is a cluster with Kafka listeners, and its backup. Restores go into the same cluster.
type restoreWorld struct {
	*testing.T
	*kafkatest.Cluster
	admin  *client.Admin
	copied *blobtest.Mem
	faults *blobtest.Faults // between a restore and the backup

	requests, fetched atomic.Int64 // by restores
}

func inRestoreWorld(t *testing.T, nodes int, script func(w *restoreWorld), opts ...testcluster.Option) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, nodes, func(c *node.Config) {
			c.Cluster.MovesPerSecond = -1
			c.GC = node.GCConfig{Interval: -1, CompactionBytesPerSec: -1, DeletesPerSec: -1}
		}, opts...)
		w := &restoreWorld{T: t, Cluster: c, copied: blobtest.NewMem()}
		w.faults = blobtest.NewFaults(w.copied)
		w.faults.Add(blobtest.Fault{Kind: blobtest.Create, Before: blobtest.ErrFault})
		w.faults.Add(blobtest.Fault{Kind: blobtest.Delete, Before: blobtest.ErrFault})
		var err error
		w.admin, err = client.DialAdmin(t.Context(), client.Config{Addrs: []string{c.Node(0).Addr()}, Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			return c.Net.Host(testcluster.ClientHost).Dial(ctx, addr)
		}})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, w.admin.Close()) })
		script(w)
		require.Zero(t, w.faults.Count(blobtest.Create)+w.faults.Count(blobtest.Delete), "a restore only reads the backup")
	})
}

// value returns v, and panics if there is an error.
func value[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (w *restoreWorld) backUp(keep time.Duration) *backup.Report {
	to := blobstore.New(keepOpen{w.copied}, blobstore.Options{})
	return value(node.Backup(w.Context(), w.Node(0).Node(), node.BackupConfig{ToStore: to, Keep: keep}))
}

// countedReads counts what is read from the backup.
type countedReads struct {
	blobstore.Raw
	w *restoreWorld
}

func (c countedReads) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := c.Raw.ReadRange(ctx, key, offset, length)
	c.w.requests.Add(1)
	c.w.fetched.Add(int64(len(data)))
	return data, size, err
}

// try runs a restore with the world's backup and client.
func (w *restoreWorld) try(ctx context.Context, c restore.Config) (*restore.Report, error) {
	c.Copy = blobstore.New(countedReads{w.faults, w}, blobstore.Options{HedgePercent: -1})
	c.Client = w.Client()
	return restore.Run(ctx, c)
}

func (w *restoreWorld) restore(c restore.Config) *restore.Report {
	w.Helper()
	r, err := w.try(w.Context(), c)
	require.NoError(w, err)
	return r
}

func (w *restoreWorld) refusal(c restore.Config) error { return errorOf(w.try(w.Context(), c)) }

func (w *restoreWorld) keys() keys.Store {
	e := w.CopyKeys()
	store := value(keystore.Open(w.Context(), e.Store, value(keystore.LocalMaster(e.MasterKey))))
	return keystore.NewCache(store, slog.New(slog.DiscardHandler))
}

func (w *restoreWorld) log(name string) *wpd.Log { return value(w.Client().Log(w.Context(), name)) }

func (w *restoreWorld) info(name string) wpd.LogInfo { return value(w.log(name).Info(w.Context())) }

func (w *restoreWorld) create(name string, c wpd.LogConfig) *wpd.Log {
	return value(w.Client().Create(w.Context(), name, c))
}

// append stores so many batches of three entries, a millisecond apart. The entries have the keys 0 to 2.
func (w *restoreWorld) append(name string, batches int) {
	writer := value(w.log(name).Writer(w.Context()))
	for range batches {
		var entries []wpd.Entry
		for key := range 3 {
			entries = append(entries, wpd.Keyed(fmt.Append(nil, key), fmt.Append(nil, time.Now().UnixMicro()), wpd.Header{Key: "h", Value: []byte(name)}))
		}
		value(writer.AppendBatch(w.Context(), entries))
		time.Sleep(time.Millisecond)
	}
	require.NoError(w, writer.Close())
}

// contents is all that a reader can tell of a log's entries.
type contents struct {
	first, tail wpd.LSN
	entries     []string
}

func (w *restoreWorld) contents(name string) contents {
	w.Helper()
	info := w.info(name)
	c := contents{first: info.First, tail: info.Tail}
	for e, err := range w.log(name).Read(w.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(w, err)
		c.entries = append(c.entries, fmt.Sprintf("%d %d %q %q", e.LSN, e.Time.UnixMicro(), e.Headers, e.Data))
	}
	return c
}

// transact sends the requests of a transaction, each to all nodes until one takes it.
func (w *restoreWorld) transact(p *kafkatest.TxnRequests, req kmsg.Request) {
	w.Helper()
	var err error
	w.Await(kmsg.NameForKey(req.Key()), func() bool {
		for _, i := range w.Up() {
			conn := w.Conn(i)
			err = p.Take(kafkatest.Ask[kmsg.Response](conn, req))
			conn.Close()
			if !kerr.IsRetriable(err) && err != kerr.ConcurrentTransactions {
				return true
			}
		}
		return false
	})
	require.NoError(w, err)
}

// producer starts a transactional producer of the topic t.
func (w *restoreWorld) producer(id string) *kafkatest.TxnRequests {
	p := &kafkatest.TxnRequests{ID: id, Topic: "t", Implicit: true}
	conn := w.Conn(0)
	defer conn.Close()
	kafkatest.Ask[kmsg.Response](conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: id, CoordinatorType: 1})
	kafkatest.Ask[kmsg.Response](conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
	w.transact(p, p.Init(time.Hour))
	return p
}

// offsets returns a group's offsets in a topic, by partition.
func (w *restoreWorld) offsets(group, topic string) map[int32]string {
	offsets := map[int32]string{}
	for _, t := range value(w.admin.Groups().GetGroup(w.Context(), &logv1.GetGroupRequest{Name: group})).GetGroup().GetTopics() {
		for _, p := range t.GetPartitions() {
			if t.GetName() == topic && p.Offset != nil {
				offsets[p.GetPartition()] = fmt.Sprint(p.GetOffset(), string(p.GetMetadata()))
			}
		}
	}
	return offsets
}

// commit gives a group an offset in partition 0 of a topic.
func (w *restoreWorld) commit(group, topic string, offset int64, metadata string) {
	given := map[int32]*logv1.GivenOffset{0: {Offset: offset, Metadata: []byte(metadata)}}
	value(w.admin.Groups().ResetGroup(w.Context(), &logv1.ResetGroupRequest{
		Name: group, Topics: []*logv1.TopicPartitions{{Topic: topic}}, To: &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: given}},
	}))
}
