package retry_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestBackoff(t *testing.T) {
	const ms = time.Millisecond
	b := retry.Backoff{Min: 50 * ms, Max: 2000 * ms}
	for n, want := range map[int]time.Duration{
		-1: 50 * ms, 0: 50 * ms, 1: 100 * ms, 5: 1600 * ms, 6: 2000 * ms, 40: 2000 * ms, math.MaxInt: 2000 * ms,
	} {
		require.Equal(t, want, b.Delay(n), "pause %d", n)
		require.GreaterOrEqual(t, b.Jittered(n), want/2, "pause %d", n)
		require.LessOrEqual(t, b.Jittered(n), want, "pause %d", n)
	}
	require.Equal(t, ms, retry.Backoff{Min: 2 * ms, Max: ms}.Delay(0))
	require.Equal(t, 75*ms, retry.Jitter(100*ms, 0.5))
}

func TestSleep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cause := errors.New("out of time")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, cause)
		defer cancel()
		start := time.Now()
		require.NoError(t, retry.Sleep(ctx, -time.Second))
		require.NoError(t, retry.Sleep(ctx, time.Second))
		require.Equal(t, time.Second, time.Since(start))
		require.ErrorIs(t, retry.Sleep(ctx, time.Hour), cause)
		require.Equal(t, time.Minute, time.Since(start))
		require.ErrorIs(t, retry.Sleep(ctx, 0), cause)
	})
}

func TestOutlast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		longer, stop := retry.Outlast(ctx, 10*time.Second)
		defer stop()
		<-longer.Done()
		require.Equal(t, 70*time.Second, time.Since(began))
	})
}

func TestDetach(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lasts := func(ctx context.Context) time.Duration {
			gone, leave := context.WithCancel(ctx)
			leave()
			began := time.Now()
			detached, cancel := retry.Detach(gone, time.Minute)
			defer cancel()
			<-detached.Done()
			return time.Since(began)
		}
		require.Equal(t, time.Minute, lasts(t.Context()))
		cutoff, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Equal(t, time.Second, lasts(retry.WithCutoff(t.Context(), cutoff)))
	})
}
