package server

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc"
)

const mib = 1 << 20

// fills adds frames to a call until it has sent n bytes, and returns who had to end.
func fills(b *backlog, c *call, n int) (late []*call) {
	for ; n > 0; n -= rpc.DataFrameBytes {
		_, more := b.add(c, min(n, rpc.DataFrameBytes))
		late = append(late, more...)
	}
	return late
}

// TestBacklogLying: of messages that are not complete, those end that have lain there for
// longest, and a call that goes on sending stays.
func TestBacklogLying(t *testing.T) {
	b := newBacklog(32 * mib / 3) // 4 MiB of these
	active, idle, small := &call{}, []*call{{}, {}, {}, {}}, &call{}
	require.Empty(t, fills(b, small, 1000))
	require.Empty(t, fills(b, active, 100_000))
	for i, c := range idle[:3] {
		require.Empty(t, fills(b, c, mib), i)
		require.Empty(t, fills(b, active, 1000), i)
	}
	require.Equal(t, idle[:1], fills(b, idle[3], mib), "the first, and only that")
	require.Empty(t, fills(b, idle[0], 10*mib), "it has ended, and takes no memory")
	require.Equal(t, idle[1:2], fills(b, &call{}, mib))

	require.Empty(t, b.move(active, 103_000, false), "all of it was used")
	require.Zero(t, active.buffered.cost)
	require.Empty(t, b.move(small, 500, false))
	require.Equal(t, 500, small.buffered.bytes)
	for _, c := range append(idle, active, small) {
		b.end(c)
		b.end(c)
	}
	require.Equal(t, 1, b.incomplete.calls.Len())
}

// TestBacklogQueued: of what the server can't take yet, that which comes last ends.
func TestBacklogQueued(t *testing.T) {
	b := newBacklog(2 * mib)
	var first, last call
	require.Empty(t, b.move(&first, 0, true))
	require.Empty(t, b.move(&last, 0, true))
	require.Empty(t, fills(b, &first, 3*mib/2))
	require.Equal(t, []*call{&last}, fills(b, &last, mib))
	require.Zero(t, b.incomplete.cost)
}

// TestBacklogHolds: a connection waits before any call is cancelled. If its call has a message,
// it waits for the server to take that; otherwise, it is only slower.
func TestBacklogHolds(t *testing.T) {
	b := newBacklog(8 * mib) // 11 MiB in all
	var queued, incomplete call
	require.Empty(t, b.move(&queued, 0, true))
	w, _ := b.add(&queued, rpc.DataFrameBytes)
	require.Equal(t, readPause{}, w, "there is hardly anything")
	require.Empty(t, fills(b, &queued, 3*mib))

	w, _ = b.add(&queued, rpc.DataFrameBytes)
	require.True(t, w.most > 0 && w.most <= takenWait, "%+v", w)
	for range 2 {
		select {
		case <-w.taken:
			require.Fail(t, "nothing was taken")
		default:
		}
		_, _ = b.add(&queued, 0)
	}
	require.Empty(t, b.move(&queued, 10_000, true))
	<-w.taken

	w, _ = b.add(&incomplete, rpc.DataFrameBytes) // of a message that nobody has yet
	require.True(t, w.most > 0 && w.most < frameWait && w.taken == nil, "%+v", w)
	require.Empty(t, fills(b, &incomplete, pieceBytes))
	w, _ = b.add(&incomplete, rpc.DataFrameBytes)
	require.True(t, w.most > frameWait && w.taken != nil, "it has a message: %+v", w)
	incomplete.buffered.until = time.Now()
	w, _ = b.add(&incomplete, rpc.DataFrameBytes)
	require.LessOrEqual(t, w.most, time.Duration(0), "it has waited long enough, and others of its connection too")
	b.end(&incomplete)
	<-w.taken

	w, _ = b.add(&call{}, backlogOwn/2)
	require.Equal(t, readPause{}, w, "small requests never wait")
}

// TestBacklogAddsUp: whatever calls do, the accounts hold what their calls have, and no more
// than they may.
func TestBacklogAddsUp(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	b := newBacklog(mib)
	calls := make([]*call, 40)
	for i := range calls {
		calls[i] = &call{}
	}
	ended := 0
	for range 100_000 {
		i := r.IntN(len(calls))
		c := calls[i]
		var late []*call
		switch r.IntN(8) {
		case 0:
			late = b.move(c, r.IntN(2*c.buffered.bytes+1), r.IntN(2) == 0)
		case 1:
			b.end(c)
			calls[i] = &call{}
		default:
			_, late = b.add(c, r.IntN(rpc.DataFrameBytes+1))
		}
		for _, x := range late {
			at := slices.Index(calls, x)
			require.True(t, x.buffered.over && at >= 0, "it was there, once")
			calls[at] = &call{}
			ended++
		}
		var incomplete, queued int64
		for _, c := range calls {
			if more := int64(max(0, c.buffered.cost-backlogOwn)); c.buffered.queued {
				queued += more
			} else {
				incomplete += more
			}
		}
		require.Equal(t, []int64{incomplete, queued}, []int64{b.incomplete.cost, b.queued.cost})
		require.True(t, incomplete <= b.incomplete.limit && queued <= b.queued.limit)
	}
	require.Greater(t, ended, 1000)
}
