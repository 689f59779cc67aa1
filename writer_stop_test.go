package wpd_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestNamedWriterResumesAtStored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ingest := func(rows ...string) error {
			writer := w.writer(wpd.ProducerID("p"))
			for _, row := range rows[writer.Stored():] {
				w.async(writer, row)
			}
			return writer.Close()
		}
		w.first(dropped)
		require.ErrorAs(t, ingest("r0", "r1", strings.Repeat("x", 2<<20), "r3", "r4"), new(*wpd.LimitError))
		w.wantContents("r0", "r1")
		require.NoError(t, ingest("r0", "r1", "r2", "r3", "r4"))
		w.wantContents("r0", "r1", "r2", "r3", "r4")
	})
}

func TestStopOnErrorCountsEveryRefusal(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for _, call := range []func(*wpd.Writer) (any, error){
			func(w *wpd.Writer) (any, error) { return w.Append(ended, nil) },
			func(w *wpd.Writer) (any, error) { return w.Append(t.Context(), nil, wpd.IfTail(0)) },
			func(w *wpd.Writer) (any, error) { return w.AppendBatch(t.Context(), make([]wpd.Entry, 1001)) },
		} {
			writer := w.writer(wpd.StopOnError())
			_, err := call(writer)
			require.Error(t, err)
			_, err = writer.Append(t.Context(), nil)
			require.ErrorIs(t, err, wpd.ErrStopped)
			_, err = call(writer)
			require.ErrorIs(t, err, wpd.ErrStopped)
			w.async(writer, strings.Repeat("x", 2<<20))
			require.ErrorIs(t, writer.Close(), wpd.ErrStopped)
		}
		w.wantContents()
	})
}

// Each combination of faults hits the batches before, at and after the one that the log refuses.
func TestStopOnErrorWithBatchesInFlight(t *testing.T) {
	faults := []fault{fine, dropped, replyLost, late}
	for i := range 64 {
		inWorld(t, func(t *testing.T, w *world) {
			writer := w.writer(wpd.Linger(0), wpd.StopOnError())
			w.first(faults[i%4], faults[i/4%4], faults[i/16])
			before := w.async(writer, "a")
			refused := make(chan error)
			go func() {
				_, err := writer.Append(t.Context(), []byte("b"), wpd.IfTail(7))
				refused <- err
			}()
			synctest.Wait()
			inFlight := w.async(writer, "c")
			require.ErrorAs(t, <-refused, new(*wpd.TailError))
			w.wantLSN(before, 1)
			w.wantErr(inFlight, wpd.ErrStopped)
			w.wantErr(w.async(writer, "d"), wpd.ErrStopped)
			require.ErrorIs(t, writer.Close(), wpd.ErrStopped)
			w.wantContents("a")
		})
	}
}

func TestNamedWriterGoesOnAfterAFailedCondition(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		writer := w.writer(wpd.ProducerID("p"))
		_, err := writer.Append(ctx, []byte("refused"), wpd.IfTail(7))
		require.ErrorAs(t, err, new(*wpd.TailError))

		batch := []wpd.Entry{{Data: []byte("refused")}}
		_, err = writer.AppendBatchAsync(ctx, batch, wpd.IfTail(7)).Wait(ctx)
		require.ErrorAs(t, err, new(*wpd.TailError))
		w.wantErr(writer.AppendBatchAsync(ctx, batch, wpd.IfTail(1)), wpd.ErrStopped)
		require.ErrorAs(t, writer.Flush(ctx), new(*wpd.TailError))

		w.wantLSN(w.async(writer, "a"), 1)
		require.NoError(t, writer.Close())
		w.wantContents("a")
	})
}

func TestContinueOnError(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.writer(wpd.ProducerID("p"), wpd.ContinueOnError())
		for _, row := range []string{"a", strings.Repeat("x", 2<<20), "c"} {
			w.async(writer, row)
		}
		require.ErrorAs(t, writer.Close(), new(*wpd.LimitError))
		w.wantContents("a", "c")
	})
}
