package wpd_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestEveryFlushOfAFencedWriterFails(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		old := w.writer(wpd.Exclusive())
		w.writer(wpd.Exclusive())
		errs := make([]error, 8)
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() {
				old.AppendAsync(ctx, wpd.Entry{Data: []byte("lost")})
				errs[i] = old.Flush(ctx)
			})
		}
		wg.Wait()
		for _, err := range append(errs, old.Flush(ctx)) {
			require.ErrorAs(t, err, new(*wpd.FencedError))
		}
		w.wantContents()
		require.NoError(t, old.Close(), "all errors were reported")
	})
}

func TestConcurrentFlushesReportTheSameFailure(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		writer := w.writer()
		writer.AppendBatchAsync(ctx, entriesOf("refused"), wpd.IfTail(9))
		errs := make(chan error)
		for range 3 {
			go func() { errs <- writer.Flush(ctx) }()
		}
		for range 3 {
			require.ErrorAs(t, <-errs, new(*wpd.TailError))
		}
		require.NoError(t, writer.Flush(ctx))
	})
}

func TestFlushLeavesTheFailureOfALaterAppend(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		writer := w.writer()
		writer.AppendAsync(ctx, wpd.Entry{Data: []byte("a")})
		earlier := make(chan error)
		go func() { earlier <- writer.Flush(ctx) }()
		synctest.Wait()
		writer.AppendBatchAsync(ctx, []wpd.Entry{{Data: make([]byte, 2<<20)}}, wpd.IfTail(2))
		require.NoError(t, <-earlier)
		_, err := writer.Append(ctx, []byte("b"), wpd.IfTail(2))
		require.ErrorIs(t, err, wpd.ErrStopped)
		require.ErrorAs(t, writer.Flush(ctx), new(*wpd.LimitError))
		require.NoError(t, writer.Close())
		require.ErrorIs(t, writer.Flush(ctx), wpd.ErrClosed)
	})
}

func TestRefusalAfterATimeoutIsReported(t *testing.T) {
	for name, report := range map[string]func(*wpd.Writer) error{
		"waiting Flush": func(w *wpd.Writer) error { return w.Flush(context.Background()) },
		"later Flush":   func(w *wpd.Writer) error { time.Sleep(time.Minute); return w.Flush(context.Background()) },
		"Close":         (*wpd.Writer).Close,
	} {
		inWorld(t, func(t *testing.T, w *world) {
			writer := w.writer()
			short, cancel := context.WithTimeout(t.Context(), w.delay/10)
			defer cancel()
			_, err := writer.Append(short, []byte("refused"), wpd.IfTail(9))
			require.ErrorIs(t, err, wpd.ErrUncertain)
			require.ErrorAs(t, report(writer), new(*wpd.TailError), name)
		})
	}
}
