package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// recovered recovers a bucket into a single node, and starts that.
func (w *world) recovered(bucket *blobtest.Mem) ([]adopt.SetBack, *wpd.Client, client.Groups) {
	setBack, logs, config := w.recoveredAt(bucket)
	return setBack, logs, w.dial(config)
}

// recoveredAt is recovered, and returns how to dial the node.
func (w *world) recoveredAt(bucket *blobtest.Mem) ([]adopt.SetBack, *wpd.Client, client.Config) {
	home := &testcluster.World{Raw: bucket, Dir: filepath.Join(w.TempDir(), "node"), Network: &testcluster.Network{}}
	r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: blobstore.New(bucket, blobstore.Options{}), DataDir: home.Dir})
	require.NoError(w, err)
	report, err := r.Run(w.Context())
	require.NoError(w, errors.Join(err, r.Close()))
	p, err := home.Start(w.Context())
	require.NoError(w, err)
	w.Cleanup(p.Crash)
	return report.SetBack, p.Client(), client.Config{Addrs: []string{"node:1"}, Dialer: home.Network.DialContext}
}

// The backup has a partition's first ten records, and a commit that came after ten more.
func TestRecoverySetsOffsetsBack(t *testing.T) {
	inWorld(t, 2, nil, func(w *world) {
		w.produce(10)
		w.move(1, "t~0")
		a := w.member("g")
		w.move(0, shardLog("g"))
		w.follow(a)
		w.settle(a)
		require.NoError(w, a.commit(5, 0))
		var snapshot bytes.Buffer
		require.NoError(w, w.Node(0).Node().SaveSnapshot(w.Context(), &snapshot))
		live := w.Store.(*blobtest.Mem)
		source, target := live.Clone(), blobtest.NewMem()
		w.produce(10)
		require.NoError(w, a.commit(20))
		node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) {
			l, _ := s.LogByName(shardLog("g"))
			x, _ := l.Last()
			for _, key := range live.Keys(fragment.ChainPrefix(x.Epoch)) {
				data, _ := live.Object(key)
				source.Put(key, data)
			}
		})
		_, err := backup.Run(w.Context(), backup.Config{
			Moment: withoutMoment(func(_ context.Context, to io.Writer) error { _, err := to.Write(snapshot.Bytes()); return err }),
			Source: blobstore.New(source, blobstore.Options{}), Target: blobstore.New(target, blobstore.Options{}), Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(w, err)
		w.Kill(w.All()...)
		time.Sleep(30 * 24 * time.Hour)

		setBack, logs, admin := w.recovered(target)
		require.Equal(w, []adopt.SetBack{{Kind: "group", Name: "g", Log: "t~0", LogID: 1, From: 21, To: 11}}, setBack)
		log, err := logs.Log(w.Context(), "t~0")
		require.NoError(w, err)
		writer, err := log.Writer(w.Context())
		require.NoError(w, err)
		_, err = writer.AppendBatch(w.Context(), make([]wpd.Entry, 30)) // past the old offset, before the group is loaded
		require.NoError(w, errors.Join(err, writer.Close()))
		_, err = logs.RunGC(w.Context())
		require.NoError(w, err)
		g := w.show(admin, "g")
		require.Equal(w, []string{"t/0 at 10 lag 30", "t/1 at 0 lag 0"}, progress(g))
		require.Empty(w, g.Members, "they may have read beyond what was kept")
		require.Greater(w, g.Generation, a.generation)
	})
}

func TestOffsetsBelongToOneLifeOfAPartition(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.CreateTopic("u", 1)
		m := w.member("g")
		_, err := m.Produce("u", 0, recordtest.Encode(0, recordtest.Values("x")...))
		require.NoError(w, err)
		require.NoError(w, errors.Join(m.commit(3, 4), m.send(m.commitRequest("u", "", 0))))
		deleted := kafkatest.Ask[*kmsg.DeleteTopicsResponse](m.Conn, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"t"}})
		require.Zero(w, deleted.Topics[0].ErrorCode)
		w.CreateTopic("t", 2)
		require.Equal(w, map[string]int64{"u/0": 0}, m.committed())
		w.produce(5)
		require.NoError(w, m.commit(2))

		w.Kill(0)
		setBack, _, admin := w.recovered(w.Store.(*blobtest.Mem).Clone())
		require.Empty(w, setBack)
		require.Equal(w, []string{"t/0 at 2 lag 3", "u/0 at 0 lag 1"}, progress(w.show(admin, "g")))
		_, err = admin.DeleteGroup(w.Context(), &logv1.DeleteGroupRequest{Name: "g"})
		require.NoError(w, err)
	})
}

// No metadata are left, and no record is in the partitions.
func TestOffsetsInEmptyPartitionsAreRecovered(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.CreateTopic("u", 3)
		w.CreateTopic("v", 2)
		w.produce(1)
		m := w.member("g")
		require.NoError(w, errors.Join(m.commit(1, 0), m.send(m.commitRequest("u", "", 0, 0, 0))))
		_, err := w.admin(0).ResetGroup(w.Context(), &logv1.ResetGroupRequest{
			Name: "g", Topics: []*logv1.TopicPartitions{{Topic: "v"}}, To: &logv1.ResetGroupRequest_Latest{Latest: true},
		})
		require.NoError(w, err)

		w.Kill(0)
		_, logs, admin := w.recovered(w.Store.(*blobtest.Mem).Clone())
		for _, name := range []string{"t~0", "t~1", "u~0", "u~1", "u~2", "v~0", "v~1"} {
			log, err := logs.Log(w.Context(), name)
			require.NoError(w, err)
			writer, err := log.Writer(w.Context())
			require.NoError(w, err)
			_, err = writer.Append(w.Context(), nil)
			require.NoError(w, errors.Join(err, writer.Close()))
		}
		require.Equal(w, []string{
			"t/0 at 1 lag 1", "t/1 at 0 lag 1", "u/0 at 0 lag 1", "u/1 at 0 lag 1", "u/2 at 0 lag 1", "v/0 at 0 lag 1", "v/1 at 0 lag 1",
		}, progress(w.show(admin, "g")))
	})
}

// limitsUsed returns wpd_limit_used_ratio by limit.
func limitsUsed(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	families, err := registry.Gather()
	require.NoError(t, err)
	all := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "wpd_limit_used_ratio" {
				all[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
		}
	}
	return all
}

// The first entry after a recovery has every offset of the shard.
func TestShardAboveOneEntryIsRecovered(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	inWorld(t, 1, func(c *node.Config) { c.Registerer = registry }, func(w *world) {
		// The limits grow with each 8,192 logs, and three times the first ones admit more than an entry.
		for i := range testenv.Scale(17, 25) {
			w.CreateTopic(fmt.Sprint("wide", i), 1000)
		}
		names, metadata := inShard("g", 3), strings.Repeat("m", 4096)
		for _, name := range names {
			m := w.member(name)
			require.NoError(w, m.send(m.commitRequest("wide0", metadata, make([]int64, 1000)...)))
		}
		w.settle(w.member(names[0]), w.member(names[0]))
		used := limitsUsed(w.T, registry)
		require.InDelta(w, testenv.Scale(0.66, 0.5), used["group_offsets"], 0.01)
		require.Equal(w, 0.002, used["group_members"])

		w.gc()
		w.Kill(0)
		_, logs, admin := w.recovered(w.Store.(*blobtest.Mem).Clone())
		_, err := logs.RunGC(w.Context())
		require.NoError(w, err)
		for _, name := range names {
			partitions := w.show(admin, name).Topics[0].Partitions
			require.Len(w, partitions, 1000)
			require.Equal(w, metadata, string(partitions[999].Metadata))
		}
	})
}

// The shard's log still has the offsets in the deleted topics.
func TestOffsetsOfDeletedTopicsDoNotBlockARecovery(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, nil, func(w *world) {
		m, metadata := w.member("g"), strings.Repeat("m", 4096)
		for i := range 5 {
			if i > 0 {
				kafkatest.Ask[*kmsg.DeleteTopicsResponse](m.Conn, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"wide"}})
			}
			w.CreateTopic("wide", 500)
			time.Sleep(time.Second)
			require.NoError(w, m.send(m.commitRequest("wide", metadata, make([]int64, 500)...)))
		}
		w.Stop(0)
		_, _, admin := w.recovered(w.Store.(*blobtest.Mem).Clone())
		require.Len(w, w.show(admin, "g").Topics[0].Partitions, 500)
	})
}

// withoutMoment returns the backup.Config.Moment of a source whose writers do not say where their chains end.
func withoutMoment(snapshot func(context.Context, io.Writer) error) func(context.Context, io.Writer) (backup.Moment, error) {
	return func(ctx context.Context, to io.Writer) (backup.Moment, error) {
		err := snapshot(ctx, to)
		if errs.Has[*api.IncompleteError](err) { // the snapshot shows those logs
			err = nil
		}
		return backup.Moment{Failure: "the writers were not asked"}, err
	}
}
