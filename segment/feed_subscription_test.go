package segment

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestFeedSubscriptionChooses(t *testing.T) {
	var r FeedRegistry
	s, done := r.Open("n2", 7)
	other, otherDone := r.Open("n3", 7)
	defer otherDone()
	all := []fragment.Slice{{Log: 1, Length: 15_000}, {Log: 2, Length: 100}, {Log: 3, Length: feedSliceBytesMax + 1}, {Log: 4, Length: 6000}, {Log: 5, Length: feedSliceBytesMax}}
	require.Empty(t, (*FeedSubscription)(nil).choose(all))
	require.Empty(t, s.choose(all))
	for _, c := range []struct {
		logs []uint64
		want []int
	}{
		{[]uint64{1, 2, 3, 4, 5}, []int{1, 3}},
		{[]uint64{1, 2, 9}, []int{1, 0}},
		{[]uint64{5}, []int{4}},
		{[]uint64{3}, nil},
		{nil, nil},
	} {
		require.NoError(t, r.Set("n2", 7, c.logs))
		require.Equal(t, c.want, s.choose(all), "logs %v", c.logs)
		require.Empty(t, other.choose(all))
	}
	var limit *api.LimitError
	require.ErrorAs(t, r.Set("n2", 7, make([]uint64, feedLogsMax+1)), &limit)
	require.ErrorIs(t, r.Set("n2", 8, nil), api.ErrMoved)
	done()
	require.ErrorIs(t, r.Set("n2", 7, nil), api.ErrMoved)
}

// writer records the subscriptions that it gets, and fails them with err.
type writer struct {
	mu    sync.Mutex
	calls [][]uint64
	err   error
}

func (w *writer) Subscribe(_ context.Context, _ string, _ fragment.Epoch, logs []uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = append(w.calls, slices.Sorted(slices.Values(logs)))
	return w.err
}

func (w *writer) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = err
}

// got returns the calls since the last time, once all that are due were made.
func (w *writer) got() [][]uint64 {
	time.Sleep(time.Minute)
	w.mu.Lock()
	defer w.mu.Unlock()
	calls := w.calls
	w.calls = nil
	return calls
}

func TestFeedInterest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x, w := NewFeedInterest(), &writer{}
		var sending sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		sending.Go(func() { x.Send(ctx, w, "n1", 7, slog.New(slog.DiscardHandler)) })
		require.Empty(t, w.got())

		stays := x.Wait(1)
		synctest.Wait()
		x.Wait(2)()
		x.Wait(3)()
		require.Equal(t, [][]uint64{{1}, {1, 2, 3}}, w.got())

		x.Expire()
		x.Wait(2)()
		require.Empty(t, w.got(), "a reader between two waits keeps its log")
		x.Expire()
		require.Equal(t, [][]uint64{{1, 2}}, w.got())

		w.fail(errors.New("broken"))
		x.Expire()
		require.Greater(t, len(w.got()), 5)
		w.fail(nil)
		require.Equal(t, [][]uint64{{1}}, w.got())

		stays()
		cancel()
		sending.Wait()
	})
}

func TestFeedInterestIsBounded(t *testing.T) {
	x := NewFeedInterest()
	for log := range fragment.LogID(feedLogsMax + 10) {
		x.Wait(log)()
	}
	require.Len(t, x.take(), feedLogsMax)
}
