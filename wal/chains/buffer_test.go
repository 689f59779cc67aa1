package chains_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

func TestReserveGivesUpWhenNothingBecomesDurable(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		own := n.newLog("own", dedicated)
		require.NoError(t, n.Reserve(t.Context(), n.Shared(), 1, chains.BufferBytesMin))
		began := time.Now()
		require.ErrorAs(t, n.Reserve(t.Context(), own.Chain, 1, 1), new(*api.BusyError), "the chains share one buffer")
		require.Equal(t, 5*time.Second, time.Since(began))
	})
}

func TestReserveWaitsWhileFragmentsBecomeDurable(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", fsm.LogConfig{})
		require.NoError(t, n.Reserve(t.Context(), x.Chain, 1, chains.BufferBytesMin))
		reserved := make(outcome, 1)
		go func() { reserved <- n.Reserve(t.Context(), x.Chain, 1, 1) }()
		for range 4 {
			time.Sleep(3 * time.Second)
			_, err := x.Writer.Note(nil, fragment.LogState{Log: x.log, Attachment: x.attachment, End: 1}) // needs no buffer space
			require.NoError(t, err)
			require.NoError(t, x.Writer.Flush(t.Context()))
		}
		x.Writer.Unreserve(chains.BufferBytesMin)
		require.NoError(t, reserved.await())
	})
}

func TestJournalAppendsWaitForSpaceInTheBucket(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.headroom = func() int64 { return 0 }
		n := w.startWithJournals("n1", "n2", "n3")[0]
		x, outage := n.onlyInJournals()
		require.ErrorAs(t, n.Reserve(t.Context(), x.Chain, x.log, 1), new(*api.BusyError))
		outage.Remove()
		require.NoError(t, n.Reserve(t.Context(), x.Chain, x.log, 1))
		x.Writer.Unreserve(1)

		x.append(1)
		began := time.Now()
		require.NoError(t, n.Reserve(t.Context(), x.Chain, x.log, 1), "a refusal could let a later batch overtake this one")
		require.Less(t, time.Since(began), 100*time.Millisecond, "the upload does not wait for its interval")
		require.Zero(t, w.journals["n1"].Stats().PendingBytes)
	})
}

func TestStoreError(t *testing.T) {
	silent := errors.New("timeout")
	for _, cause := range []error{silent, segment.ErrStale, fragment.ErrCorrupt, storecall.ErrArchived} {
		err := chains.StoreError(cause, "read log %d", 7)
		require.ErrorIs(t, err, cause)
		require.ErrorContains(t, err, "read log 7")
		require.Equal(t, cause == silent, errs.Has[*api.BusyError](err), "%v", err)
		require.Equal(t, cause == storecall.ErrArchived, errors.Is(err, api.ErrArchived), "%v", err)
	}
}
