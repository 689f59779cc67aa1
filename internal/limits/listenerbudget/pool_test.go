package listenerbudget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

const mib = 1 << 20

// client is blocked from a time on, and releases its hold when it is aborted.
type client struct {
	since   time.Time
	aborted context.Context
	abort   func()
}

func (c *client) BlockedSince() time.Time { return c.since }
func (c *client) Abort()                  { c.abort() }

func blocked(t *testing.T, p *Pool, since time.Time, bytes int) *client {
	c := &client{since: since}
	c.aborted, c.abort = context.WithCancel(context.Background())
	h := p.Hold(c)
	require.True(t, h.TryTake(bytes))
	context.AfterFunc(c.aborted, h.Release)
	return c
}

func TestPoolAbortsOnlyStalledClientsUnderPressure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(32<<20, SmallFirst)
		stalled, busy := blocked(t, p, time.Now(), 8<<20), blocked(t, p, time.Time{}, 8<<20)
		time.Sleep(time.Minute)
		h := p.Hold(nil)
		require.Equal(t, 4<<20, h.Fair(4<<20))
		require.NoError(t, stalled.aborted.Err())

		require.NoError(t, h.Take(t.Context(), 16<<20))
		require.Error(t, stalled.aborted.Err())
		require.NoError(t, busy.aborted.Err())
		require.Less(t, p.Hold(nil).Fair(4<<20), 3<<20)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, p.Hold(nil).Take(ctx, 8<<20), context.DeadlineExceeded)
		h.Release()
		busy.Abort()
		require.NoError(t, h.Take(t.Context(), 100<<20), "more than the pool has")
		h.Release()
		require.Zero(t, p.Used())
		require.Empty(t, p.holds)
	})
}

// holding returns a Hold that takes so many bytes of a pool that leaves FreeBytes outside.
func holding(t *testing.T, p *Pool, charge int) *Hold {
	t.Helper()
	h := p.Hold(nil)
	require.True(t, h.TryTake(FreeBytes+charge))
	return h
}

// taking calls Take, and returns when that has returned or waits. The channel gets its result.
func taking(ctx context.Context, h *Hold, n int) <-chan error {
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Minute) // a lost waiter fails the test instead of hanging it
		defer cancel()
		result <- h.Take(ctx, n)
	}()
	synctest.Wait()
	return result
}

func waits(result <-chan error) bool {
	synctest.Wait()
	return len(result) == 0
}

func TestWhatAHoldTakesOfThePool(t *testing.T) {
	for _, c := range []struct {
		policy      Policy
		bytes, used int
	}{
		{Exact, 1, 1},
		{Exact, 100 * mib, 8 * mib},
		{InOrder, FreeBytes, 0},
		{InOrder, FreeBytes + 1, 1},
		{InOrder, 100 * mib, 8 * mib},
		{SmallFirst, FreeBytes, 0},
		{SmallFirst, FreeBytes + 1, 1},
		{SmallFirst, 100 * mib, 6 * mib},
	} {
		p := NewPool(8*mib, c.policy)
		h := p.HoldValue()
		require.True(t, h.TryTake(c.bytes), "%+v", c)
		require.Equal(t, c.bytes, h.Bytes(), "%+v", c)
		require.Equal(t, c.used, p.Used(), "%+v", c)
		require.Equal(t, c.used > 0, h.Charged(), "%+v", c)
		h.Release()
		require.Zero(t, h.Bytes(), "%+v", c)
		require.Zero(t, p.Used(), "%+v", c)
	}
}

func TestFullPoolAdmitsOnlyFreeBytes(t *testing.T) {
	exact := NewPool(mib, Exact)
	require.True(t, exact.Hold(nil).TryTake(mib-1))
	require.True(t, exact.Hold(nil).TryTake(1))
	require.False(t, exact.Hold(nil).TryTake(1))

	inOrder := NewPool(mib, InOrder)
	holding(t, inOrder, mib)
	h := inOrder.Hold(nil)
	require.True(t, h.TryTake(FreeBytes))
	require.False(t, h.TryTake(1))
	require.Equal(t, FreeBytes, h.Bytes())
}

func TestShrinkReturnsOnlyTheExcess(t *testing.T) {
	p := NewPool(8*mib, InOrder)
	h := holding(t, p, 2*mib)
	h.Shrink(4 * mib)
	require.Equal(t, 2*mib, p.Used())
	h.Shrink(FreeBytes + mib)
	require.Equal(t, mib, p.Used())
	h.Shrink(10)
	require.Zero(t, p.Used())
	require.Equal(t, 10, h.Bytes())
}

func TestInOrderLetsNoRequestPass(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(64*mib, InOrder)
		running := holding(t, p, 60*mib)
		large := taking(t.Context(), p.Hold(nil), 32*mib)
		small := taking(t.Context(), p.Hold(nil), 2*FreeBytes)
		require.False(t, p.Hold(nil).TryTake(2*FreeBytes))
		running.Give(mib)
		require.True(t, waits(large))
		require.True(t, waits(small))
		running.Release()
		require.NoError(t, <-large)
		require.NoError(t, <-small)
		require.Equal(t, 32*mib, p.Used())
	})
}

func TestInOrderOutgrowsThePoolOnlyByTake(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(8*mib, InOrder)
		h := holding(t, p, 4*mib)
		require.False(t, h.TryTake(8*mib))
		require.NoError(t, <-taking(t.Context(), h, 8*mib))
		require.Equal(t, 8*mib, p.Used())

		other := taking(t.Context(), p.Hold(nil), mib)
		require.True(t, h.TryTake(mib), "it must not wait for a request that waits for it")
		h.Release()
		require.NoError(t, <-other)
	})
}

func TestSmallFirstKeepsRoomForSmallRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(64*mib, SmallFirst)
		running := holding(t, p, 40*mib)
		holding(t, p, 14*mib)
		require.False(t, p.Hold(nil).TryTake(3*mib), "it would reach into the last eighth")
		large := taking(t.Context(), p.Hold(nil), 3*mib)
		require.False(t, p.Hold(nil).TryTake(mib+1), "it fits, but is too large to pass")
		for range 10 {
			require.True(t, p.Hold(nil).TryTake(mib))
		}
		require.False(t, p.Hold(nil).TryTake(mib))
		require.True(t, waits(large))
		running.Release()
		require.NoError(t, <-large)
	})
}

func TestTryTakeSpareLeavesHalf(t *testing.T) {
	p := NewPool(64*mib, SmallFirst)
	holding(t, p, 30*mib)
	require.False(t, p.Hold(nil).TryTakeSpare(2*mib+1))
	require.True(t, p.Hold(nil).TryTakeSpare(2*mib))
}

func TestWaiterThatGivesUpLetsTheNextIn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(8*mib, InOrder)
		holding(t, p, 4*mib)
		ctx, cancel := context.WithCancelCause(t.Context())
		h := p.Hold(nil)
		first := taking(ctx, h, 6*mib)
		second := taking(t.Context(), p.Hold(nil), FreeBytes+mib)
		gone := errors.New("the client has gone")
		cancel(gone)
		require.ErrorIs(t, <-first, gone)
		require.Zero(t, h.Bytes())
		require.False(t, waits(second))
		require.Equal(t, 5*mib, p.Used())
	})
}

func TestContendedOutlastsTheWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(mib, InOrder)
		running := holding(t, p, mib)
		require.False(t, p.Hold(nil).TryTake(mib))
		require.False(t, p.Contended(time.Second), "no request has waited")
		waiting := taking(t.Context(), p.Hold(nil), mib)
		time.Sleep(time.Minute)
		require.True(t, p.Contended(time.Second))
		running.Release()
		require.NoError(t, <-waiting)
		time.Sleep(time.Second - 1)
		require.True(t, p.Contended(time.Second))
		time.Sleep(time.Nanosecond)
		require.False(t, p.Contended(time.Second))
	})
}

func TestNewestWaiterComesFirstAfterAnAbort(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(32*mib, SmallFirst)
		blocked(t, p, time.Now(), 20*mib)
		older := taking(t.Context(), p.Hold(nil), 20*mib)
		h := p.Hold(nil)
		require.NoError(t, <-taking(t.Context(), h, 20*mib))
		require.True(t, waits(older))
		h.Release()
		require.NoError(t, <-older)
	})
}
