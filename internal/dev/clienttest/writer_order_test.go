package clienttest

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func entriesOf(data ...string) (entries []wpd.Entry) {
	for _, d := range data {
		entries = append(entries, wpd.Entry{Data: []byte(d)})
	}
	return entries
}

// pipelinePairs appends n batches of two entries to an empty log, each with its own LSN as its data.
func pipelinePairs(t *testing.T, w *wpd.Writer, n int) (receipts []*wpd.Pending) {
	for lsn := 1; lsn < 2*n; lsn += 2 {
		receipts = append(receipts, w.AppendBatchAsync(t.Context(), entriesOf(strconv.Itoa(lsn), strconv.Itoa(lsn+1)), wpd.IfTail(wpd.LSN(lsn))))
	}
	return receipts
}

func requirePairs(t *testing.T, log *wpd.Log, receipts []*wpd.Pending) {
	t.Helper()
	for i, receipt := range receipts {
		ack, err := receipt.Ack(t.Context())
		require.NoError(t, err)
		require.Equal(t, []wpd.LSN{wpd.LSN(2*i + 1), wpd.LSN(2*i + 3)}, []wpd.LSN{ack.From, ack.To})
	}
	count := 0
	for e, err := range log.Read(t.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(uint64(e.LSN)), string(e.Data))
		count++
	}
	require.Equal(t, 2*len(receipts), count)
}

func TestConditionalBatchesShareWritesToTheBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := blobstore.New(cloudmodel.New(blobtest.NewMem(), cloudmodel.S3(), 1), blobstore.Options{})
		defer store.Close()
		n, err := node.Open(t.Context(), node.Config{Store: store, DataDir: t.TempDir()})
		require.NoError(t, err)
		defer n.Close()
		log, err := n.Client().Create(t.Context(), "log", wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(t.Context(), wpd.Exclusive())
		require.NoError(t, err)

		start, before := time.Now(), n.Logs().Creates()
		receipts := pipelinePairs(t, w, 200)
		require.NoError(t, w.Flush(t.Context()))
		creates := n.Logs().Creates() - before
		t.Logf("200 batches took %v and %d creates", time.Since(start), creates)
		require.Less(t, creates, uint64(40))
		requirePairs(t, log, receipts)
	})
}

func TestConditionalBatchesSurviveATakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		log, err := c.Client().Create(t.Context(), "log", wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(t.Context(), wpd.Exclusive())
		require.NoError(t, err)
		first := c.Writer("log")
		receipts := pipelinePairs(t, w, 1000)
		<-receipts[10].Done()
		c.Kill(first)
		select {
		case <-receipts[999].Done():
			t.Fatal("all batches were stored before the kill")
		default:
		}
		requirePairs(t, log, receipts)
	})
}

func TestFailedConditionIsNotHiddenByAnEarlierError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		l := newValueLog(t, testcluster.New(t, 1).Client(), "log", smallEntries, wpd.Exclusive())
		l.append("a")
		l.w.AppendAsync(ctx, wpd.Entry{Data: randomBytes(1000)})
		l.w.AppendBatchAsync(ctx, entriesOf("refused"), wpd.IfTail(1))
		l.append("b")

		_, err := l.w.SaveSnapshot(ctx, wpd.Before(3), strings.NewReader("state"), wpd.SnapshotOptions{Trim: true})
		require.ErrorIs(t, err, wpd.ErrStopped)
		require.ErrorIs(t, l.w.Trim(ctx, 3), wpd.ErrStopped)

		err = l.w.Flush(ctx)
		require.ErrorAs(t, err, new(*wpd.LimitError))
		require.ErrorAs(t, err, new(*wpd.TailError))
		require.NoError(t, l.w.Trim(ctx, 3))
	})
}

// Values, trims and snapshots do not travel through the pipeline, but must not overtake it.
func TestCallsOfAWriterKeepTheirOrder(t *testing.T) {
	const batches = 500
	const next = 2*batches + 1
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		for name, call := range map[string]func(valueLog){
			"value": func(l valueLog) {
				lsn, err := l.w.AppendValue(ctx, bytes.NewReader(randomBytes(800)), nil, wpd.IfTail(next))
				require.NoError(t, err)
				require.EqualValues(t, next+4, lsn)
				l.wantValue(lsn, randomBytes(800))
			},
			"trim": func(l valueLog) { require.NoError(t, l.w.Trim(ctx, next)) },
			"snapshot": func(l valueLog) {
				_, err := l.w.SaveSnapshot(ctx, wpd.Before(next), strings.NewReader("state"), wpd.SnapshotOptions{})
				require.NoError(t, err)
			},
		} {
			l := newValueLog(t, c.Client(), name, smallEntries, wpd.ProducerID("primary"), wpd.Exclusive())
			pipelinePairs(t, l.w, batches)
			call(l)
			require.NoError(t, l.w.Flush(ctx), name)
		}
	})
}
