package segment

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const (
	slowCreate     = 400 * time.Millisecond
	restBatchBytes = 1000 << 10 // eight fill a fragment
)

// onSlowStore makes a writer that knows from its first fragment how slow creates are.
func onSlowStore(t *testing.T) (*store, *Writer, *appender) {
	s := newStore()
	s.Add(blobtest.Fault{Kind: blobtest.Create, Delay: slowCreate})
	w := create(t, s, Options{Room: semaphore.NewWeighted(1 << 30)})
	a := newAppender(t, w)
	x, _ := a.add(1, 50)
	require.NoError(t, x.wait())
	return s, w, a
}

// burst appends batches at once, says so, and returns the last one's acknowledgement.
func burst(a *appender, batches int) (last *ack) {
	for i := range batches {
		a.ready = (batches - i) * restBatchBytes
		last, _ = a.add(1, restBatchBytes)
	}
	a.ready = 0
	return last
}

// The end of a burst does not wait for half a create behind its full fragment. What
// trickles in after it does, and so makes one fragment.
func TestLingerRestOfABurst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, w, a := onSlowStore(t)
		start := time.Now()
		last := burst(a, 10)
		for range 3 {
			time.Sleep(2 * lingerAnnouncedPause)
			a.add(1, 50)
		}
		require.NoError(t, last.wait())
		require.Equal(t, lingerAnnouncedPause+slowCreate, time.Since(start))
		require.NoError(t, w.Close(t.Context()))
		require.Len(t, fragmentsOf(s), 1+3)
	})
}

// Silence says nothing while the window is shut: whoever appends may be waiting for the
// acknowledgement that opens it, and fills the rest up then.
func TestRestBehindAShutWindow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, w, a := onSlowStore(t)
		window := int(testChain.Window)
		first := burst(a, 8)
		time.Sleep(slowCreate - 2*lingerAnnouncedPause)
		burst(a, 8*(window-1)+2)
		require.NoError(t, first.wait())
		time.Sleep(lingerAnnouncedPause - time.Millisecond)
		require.NoError(t, burst(a, 6).wait())
		require.NoError(t, w.Close(t.Context()))
		require.Len(t, fragmentsOf(s), 1+window+1)
	})
}

// Who says that more is ready has not ended, but is held up.
func TestRestWithMoreToCome(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, w, a := onSlowStore(t)
		burst(a, 8)
		a.ready = 8 * restBatchBytes
		a.add(1, restBatchBytes)
		time.Sleep(2 * lingerAnnouncedPause)
		require.NoError(t, burst(a, 7).wait())
		require.NoError(t, w.Close(t.Context()))
		require.Len(t, fragmentsOf(s), 1+2)
	})
}
