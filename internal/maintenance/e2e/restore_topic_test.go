package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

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
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func (w *restoreWorld) requireSameTopic(want, got string, partitions int) {
	w.Helper()
	for p := range partitions {
		require.Equal(w, w.contents(fsm.PartitionName(want, p)), w.contents(fsm.PartitionName(got, p)), "partition %d", p)
	}
}

// Partition 0 has more aborts than its state remembers, 1 a trim inside a batch, 2 only trimmed records, and 3 none.
func TestRestoreKeepsATopic(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		w.CreateTopic("t", 4, "max.message.bytes", "500000", "message.timestamp.type", "CreateTime")
		w.CreateTopic("other", 1)
		conn := w.Conn(0)
		defer conn.Close()
		for partition := range int32(3) {
			value(conn.Produce("t", partition, recordtest.Encode(4, recordtest.Awkward()...)))
		}
		require.NoError(w, w.log("t~1").Trim(ctx, 3))
		require.NoError(w, w.log("t~2").Trim(ctx, w.info("t~2").Tail))
		p, open := w.producer("p"), w.producer("open")
		for n := range 68 {
			w.transact(p, p.Produce(fmt.Sprint(n), 0))
			w.transact(p, p.End(n == 1))
		}
		value(w.admin.ForkTopic(ctx, &logv1.ForkTopicRequest{Source: "t", Name: "fork"}))
		w.transact(open, open.Produce("open", 0, 1))
		w.transact(open, open.Offset("g", 1, 5))
		w.transact(p, p.Produce("behind the open one", 0, 1))
		w.transact(p, p.End(true))
		for _, group := range []string{"g", "ahead", "running"} {
			w.commit(group, "t", 2, "!")
		}
		w.commit("g", "other", 7, "")
		backedUp := map[string]wpd.LSN{}
		for _, l := range w.backUp(0).Logs {
			backedUp[l.Log] = l.End
		}
		w.commit("g", "other", 8, "")
		joined := kafkatest.Ask[*kmsg.JoinGroupResponse](conn, &kmsg.JoinGroupRequest{
			Version: 3, Group: "running", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
			ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		})
		require.Zero(w, joined.ErrorCode)

		r := w.restore(restore.Config{Name: "t", As: "u"})
		require.Equal(w, 1, r.OpenTransactions)
		w.transact(open, open.End(false))
		for p := range 4 {
			want := w.contents(fsm.PartitionName("t", p))
			want.tail = backedUp[fsm.PartitionName("t", p)] // without the marker of that abort
			require.Equal(w, want, w.contents(fsm.PartitionName("u", p)), "partition %d", p)
		}
		original, _, err := w.admin.Topic(ctx, "t")
		require.NoError(w, err)
		restored, _, err := w.admin.Topic(ctx, "u")
		require.NoError(w, err)
		require.Equal(w, fmt.Sprint(original.GetSettings()), fmt.Sprint(restored.GetSettings()))
		w.restore(restore.Config{Name: "fork", As: "restored..fork"})
		w.requireSameTopic("fork", "restored/fork", 4)
		w.restore(restore.Config{Name: "fork~1", As: "one"})
		require.Equal(w, w.contents("fork~1"), w.contents("one"))

		w.commit("ahead", "u", 4, "")
		r = w.restore(restore.Config{Name: "t", As: "u", Groups: w.admin.Groups()})
		require.Equal(w, []string{"g"}, r.Groups)
		require.Len(w, r.LeftOut, 2)
		require.Equal(w, map[int32]string{0: "2!"}, w.offsets("g", "u"))
		require.Equal(w, map[int32]string{0: "8"}, w.offsets("g", "other"))
		require.Equal(w, map[int32]string{0: "4"}, w.offsets("ahead", "u"))
		require.Empty(w, w.offsets("running", "u"))

		w.backUp(0)
		w.restore(restore.Config{Name: "u", As: "second"})
		w.requireSameTopic("u", "second", 4)
		require.EqualValues(w, w.info("t~2").Tail-1, value(conn.Produce("u", 2, recordtest.Encode(0, recordtest.Values("next")...))))
	})
}

// A backup pauses commits, so this one is made without that, while the chain of partition 1 takes neither a marker nor a cut.
func TestRestoreCompletesADecidedTransaction(t *testing.T) {
	var bucket *blobtest.Faults
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("t", wpd.LogConfig{Dedicated: true})
		value(w.admin.GrowTopic(w.Context(), "t", 2))
		p := w.producer("p")
		w.transact(p, p.Produce("whole", 0, 1))
		chain := w.info("t~1").Epoch
		stuck := bucket.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true, Match: func(op blobtest.Op) bool {
			return strings.HasPrefix(op.Key, fragment.ChainPrefix(chain)) || strings.HasPrefix(op.Key, fragment.IndexPrefix(chain))
		}})
		w.transact(p, p.End(true))
		require.NoError(w, stuck.Wait(w.Context(), 1))
		value(backup.Run(w.Context(), backup.Config{
			Moment: withoutMoment(w.Node(0).Node().SaveSnapshot),
			Pause:  func(context.Context, uint64, bool) ([]uint64, error) { return nil, nil },
			Source: blobstore.New(keepOpen{w.Store}, blobstore.Options{}),
			Target: blobstore.New(keepOpen{w.copied}, blobstore.Options{}),
			Logger: slog.New(slog.DiscardHandler),
		}))
		stuck.Release()

		r := w.restore(restore.Config{Name: "t", As: "u"})
		require.Equal(w, []restore.Range{{Log: "u~0", First: 1, End: 3}, {Log: "u~1", First: 1, End: 2}}, r.Logs)
		require.Zero(w, r.OpenTransactions)
		require.Equal(w, []string{"partition 0 was the log t, and is restored as u~0"}, r.Notes)
		require.Equal(w, w.contents("t~0").entries, w.contents("u~0").entries)
		require.Equal(w, w.contents("t~1").entries, w.contents("u~1").entries)
		require.Len(w, w.contents("u~1").entries, 1)

		// No index tells of that chain's last fragment.
		require.True(w, w.copied.Lose(slices.Max(w.copied.Keys(fragment.ChainPrefix(chain)))))
		require.True(w, errs.Has[*wpd.DataLossError](w.refusal(restore.Config{Name: "t", As: "short"})))
		r = w.restore(restore.Config{Name: "t", As: "short", SkipLost: true})
		require.Equal(w, restore.Range{Log: "short~1", First: 1}, r.Lost[0].Range)
	}, testcluster.WithStoreWrapper(func(raw blobstore.Raw) blobstore.Raw {
		bucket = blobtest.NewFaults(raw)
		return bucket
	}))
}

// One of 100 topics is restored from packs, through a store that is 25 ms away.
func TestRestoreFetchesLittleMoreThanItsTopic(t *testing.T) {
	partitions, others := 100, 9
	if testenv.FullSize() {
		partitions, others = 1000, 99
	}
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		topics := map[string]int{"t": partitions}
		w.CreateTopic("t", int32(partitions))
		for n := range others {
			topics[fmt.Sprint("other", n)] = 4
			w.CreateTopic(fmt.Sprint("other", n), 4)
		}
		conn := w.Conn(0)
		defer conn.Close()
		batch := recordtest.Encode(0, recordtest.Values(strings.Repeat("x", 4<<10))...)
		all := kafkatest.ProduceRequest("", 0)
		all.Topics = nil
		for topic, n := range topics {
			all.Topics = append(all.Topics, kafkatest.ProduceRequest(topic, 0, slices.Repeat([][]byte{batch}, n)...).Topics...)
		}
		for range 3 {
			kafkatest.Ask[*kmsg.ProduceResponse](conn, all)
		}
		value(w.Client().RunGC(w.Context()))
		w.backUp(0)

		w.faults.Add(blobtest.Fault{Delay: 25 * time.Millisecond, Kind: blobtest.Read, Prefix: "chains/"})
		packs := w.faults.Add(blobtest.Fault{Delay: 25 * time.Millisecond, Kind: blobtest.Read, Prefix: "packs/"})
		w.faults.Add(blobtest.Fault{Delay: 25 * time.Millisecond})
		began := time.Now()
		r := w.restore(restore.Config{Name: "t", As: "u"})
		w.Logf("%d bytes of its own; fetched %d in %d requests, in %v", r.Bytes, w.fetched.Load(), w.requests.Load(), time.Since(began))
		require.Greater(w, r.Bytes, uint64(3*partitions*4<<10))
		require.NotZero(w, packs.Hits())
		require.Less(w, float64(w.fetched.Load()), 1.2*float64(r.Bytes))
		require.Less(w, w.requests.Load(), int64(50))
		last := partitions - 1
		require.Equal(w, w.contents(fsm.PartitionName("t", last)), w.contents(fsm.PartitionName("u", last)))
	})
}
