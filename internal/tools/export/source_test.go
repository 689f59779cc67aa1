package export

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
)

// unwatched is the waiter of a batch whose outcome Flush reports.
type unwatched struct{}

func (unwatched) Settled(error) {}

func TestIdlePassOverABucketReadsNoFragment(t *testing.T) {
	ctx := t.Context()
	mem := blobtest.NewMem()
	faults := blobtest.NewFaults(mem)
	store := blobstore.New(faults, blobstore.Options{HedgePercent: -1})
	chain := segment.Chain{Cluster: fragment.ClusterID{1}, Incarnation: 1, Epoch: 1, Node: "n1-a", Boot: 1, Window: 4}
	mem.Put(fragment.ClusterKey, []byte(`{"version":1,"cluster":"`+chain.Cluster.String()+`"}`))
	writer, err := segment.Create(ctx, store, chain, segment.Options{FlushInterval: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, writer.Close(context.Background())) })
	_, err = writer.Note(&fragment.Attached{Log: 1, Attachment: 1, Name: "a", First: 1, Trim: 1}, fragment.LogState{Log: 1, Attachment: 1, End: 1})
	require.NoError(t, err)
	write := func(lsn fragment.LSN) {
		var builder fragment.BatchBuilder
		require.NoError(t, builder.Add(nil, []byte("entry")))
		b := builder.Finish(fragment.BatchMeta{})
		b.Stamp(fragment.Stamp{Log: 1, Attachment: 1, Epoch: 1, From: lsn, Time: fragment.Micros(noon.UnixMicro())})
		require.NoError(t, writer.Reserve(ctx, fairqueue.Flow{}, b.Len()))
		_, err := writer.Append(segment.Write{State: fragment.LogState{Log: 1, Attachment: b.Attachment()}, Batches: []fragment.Batch{b}, Done: unwatched{}})
		require.NoError(t, err)
		require.NoError(t, writer.Flush(ctx))
	}
	for lsn := range fragment.LSN(5) {
		write(lsn + 1)
	}

	bucket, err := offline.Open(ctx, store, offline.Options{})
	require.NoError(t, err)
	log, err := bucket.Find("a")
	require.NoError(t, err)
	x := New(Config{
		Identity: Identity{Cluster: bucket.Cluster(), Log: "a", ID: log.ID},
		Source:   FromBucket(bucket, log, store, offline.Options{}), To: blobstore.New(blobtest.NewMem(), blobstore.Options{}),
	})
	var reads atomic.Int64
	faults.Hook(func(_ context.Context, op blobtest.Op) error {
		if op.Kind == blobtest.Read && strings.HasPrefix(op.Key, fragment.ChainsPrefix()) && op.Key != fragment.ChainKey(1, 0) {
			reads.Add(1)
		}
		return nil
	})
	fragmentsReadByPass := func() int64 {
		require.NoError(t, x.Pass(ctx))
		return reads.Swap(0)
	}
	require.NotZero(t, fragmentsReadByPass())
	require.Zero(t, fragmentsReadByPass())
	write(6)
	require.NotZero(t, fragmentsReadByPass())
	require.Zero(t, fragmentsReadByPass())
	require.EqualValues(t, 7, x.Report().Tail)
}
