package wpd_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/storage/cloudmodel"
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

// Another writer has taken exactly the LSNs of the refused batch, so the next batch's condition holds.
func TestRefusedConditionStopsLaterConditions(t *testing.T) {
	faults := []fault{fine, dropped, replyLost, late}
	for i := range 16 {
		inWorld(t, func(t *testing.T, w *world) {
			ctx := t.Context()
			writer := w.writer(wpd.Linger(0))
			w.wantLSN(writer.AppendBatchAsync(ctx, entriesOf("a"), wpd.IfTail(1)), 1)
			w.wantLSN(w.async(w.writer(), "other"), 2)

			w.first(faults[i%4], faults[i/4])
			refused := writer.AppendBatchAsync(ctx, entriesOf("b"), wpd.IfTail(2))
			var later []*wpd.Pending
			for range 70 { // some are in flight, and some wait
				later = append(later, writer.AppendBatchAsync(ctx, entriesOf("c"), wpd.IfTail(3)))
			}
			_, err := refused.Wait(ctx)
			require.ErrorAs(t, err, new(*wpd.TailError))
			for _, receipt := range later {
				w.wantErr(receipt, wpd.ErrStopped)
			}
			w.wantErr(writer.AppendBatchAsync(ctx, entriesOf("c"), wpd.IfTail(3)), wpd.ErrStopped)
			_, err = writer.Append(ctx, []byte("c"), wpd.IfTail(3))
			require.ErrorIs(t, err, wpd.ErrStopped)

			require.ErrorAs(t, writer.Flush(ctx), new(*wpd.TailError))
			w.wantLSN(writer.AppendBatchAsync(ctx, entriesOf("d"), wpd.IfTail(3)), 3)
			require.NoError(t, writer.Close())
			w.wantContents("a", "other", "d")
		})
	}
}

func TestRefusedConditionLeavesOtherAppends(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		writer := w.writer(wpd.Linger(0))
		earlier := writer.AppendBatchAsync(ctx, entriesOf("a"), wpd.IfTail(1))
		writer.AppendBatchAsync(ctx, entriesOf("b"), wpd.IfTail(9))
		plain := writer.AppendBatchAsync(ctx, entriesOf("c", "d"))
		w.wantErr(writer.AppendBatchAsync(ctx, entriesOf("e"), wpd.IfTail(4)), wpd.ErrStopped)
		w.wantLSN(earlier, 1)
		w.wantLSN(plain, 2)
		require.ErrorAs(t, writer.Close(), new(*wpd.TailError))
		w.wantContents("a", "c", "d")
	})
}

func TestOversizedConditionalBatchStopsOnlyLaterOnes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		writer := w.writer()
		earlier := writer.AppendBatchAsync(ctx, entriesOf("a"), wpd.IfTail(1))
		writer.AppendBatchAsync(ctx, entriesOf(strings.Repeat("x", 2<<20)), wpd.IfTail(2))
		w.wantErr(writer.AppendBatchAsync(ctx, entriesOf("b"), wpd.IfTail(2)), wpd.ErrStopped)
		w.wantLSN(earlier, 1)
		require.ErrorAs(t, writer.Close(), new(*wpd.LimitError))
		w.wantContents("a")
	})
}

func TestAckOfAnEntryCoversOnlyThatEntry(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.Linger(time.Hour))
		w.async(writer, "a")
		w.async(writer, "b")
		shared := w.async(writer, "c")
		w.async(writer, "d")
		synctest.Wait()
		ack, err := shared.Ack(t.Context())
		require.NoError(t, err)
		require.Equal(t, []int{1, 3}, w.sent())
		require.Equal(t, []wpd.LSN{3, 4}, []wpd.LSN{ack.From, ack.To})
	})
}
