package wpd_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func entriesOf(data ...string) (entries []wpd.Entry) {
	for _, d := range data {
		entries = append(entries, wpd.Entry{Data: []byte(d)})
	}
	return entries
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
