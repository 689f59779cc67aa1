package testcluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
)

// $50 a month buy 3.86 creates a second on S3.
func TestRequestBudget(t *testing.T) {
	configure := func(_ int, c *node.Config) {
		c.RequestBudget = 50
		c.Jobs = jobs.Held()
	}
	inJournaled(t, 1, configure, func(x *journaled) {
		require.NoError(x, x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.Durability = wpd.DurabilityBucket }))
		x.put(1, wpd.DurabilityBucket)
		for range 5 {
			time.Sleep(time.Second)
			began := time.Now()
			x.put(1, wpd.DurabilityBucket)
			require.Less(x, time.Since(began), 3*farStore.Delay, "an occasional append is stored at once")
		}
		const seconds, buys = 30, 50 / 0.000005 / (30 * 24 * 3600)
		creates := -x.Node(0).Faults.Count(blobtest.Create)
		for range seconds * 200 {
			x.send()
			time.Sleep(5 * time.Millisecond)
		}
		creates += x.Node(0).Faults.Count(blobtest.Create)
		t.Logf("%d creates, %.2f of what the budget buys", creates, float64(creates)/seconds/buys)
		require.InDelta(x, 0.9, float64(creates)/seconds/buys, 0.1)
		x.put(1, wpd.DurabilityBucket)
		x.requireAll(x.log)
		status, err := x.Node(0).Node().Status(x.soon())
		require.NoError(x, err)
		require.EqualValues(x, 50, status.GetRequestBudgetDollars())
	})
}
