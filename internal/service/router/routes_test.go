package router

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestNodeThatLosesManyLogsIsDroppedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs = 1000
		var takeovers, checks atomic.Int64
		dropped := make(chan string, logs)
		var r routes
		r.init(func(addr string) { dropped <- addr }, func(_ fragment.LogID, addr string) func() bool {
			before := takeovers.Load()
			return func() bool {
				checks.Add(1)
				return addr == "b" && takeovers.Load() > before
			}
		})
		for log := range fragment.LogID(logs) {
			require.True(t, r.tryEnter(log, "b"))
		}
		require.True(t, r.tryEnter(logs, "c"))
		time.Sleep(recheckEvery * 5 / 2)
		require.EqualValues(t, 2*(logs+1), checks.Load())
		require.Empty(t, dropped)

		for range 2 { // the leader chooses the same node again
			takeovers.Add(1)
			time.Sleep(3 * recheckEvery)
			require.Len(t, dropped, 1)
			require.Equal(t, "b", <-dropped)
		}

		for log := range fragment.LogID(logs + 1) {
			r.leave(log)
		}
		time.Sleep(2 * recheckEvery)
		require.True(t, r.tryEnter(1, "b"))
		takeovers.Add(1)
		require.Equal(t, "b", <-dropped, "the checks resume after a time without routes")
		r.leave(1)
	})
}
