package telemetry_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestAllow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var l telemetry.LogLimiter
		for i, step := range []struct {
			after   time.Duration
			skipped int
			ok      bool
		}{{0, 0, true}, {0, 0, false}, {time.Second - 1, 0, false}, {1, 2, true}, {time.Second, 0, true}} {
			time.Sleep(step.after)
			skipped, ok := l.Allow()
			require.Equal(t, step.ok, ok, "step %d", i)
			require.Equal(t, step.skipped, skipped, "step %d", i)
		}
	})
}
