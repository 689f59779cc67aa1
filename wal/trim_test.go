package wal_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// A reader at another node can find an entry in the bucket before its writer has the store's answer.
func TestTrimWaitsForEntriesOnTheirWay(t *testing.T) {
	inGroup(t, func(g *group) {
		a := g.node("a")
		id := g.create("x", api.LogConfig{})
		producer := a.producer(id, "")
		a.send(id, batch(producer, 1, "one")).at(1)
		slow := a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: 500 * time.Millisecond})
		second := a.send(id, batch(producer, 2, "two"))
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		require.Positive(g, slow.Hits())
		require.ErrorAs(g, a.Trim(g.Context(), logservice.Trim{Log: id, Before: 4}), new(*api.BeyondTailError))
		require.NoError(g, a.Trim(g.Context(), logservice.Trim{Log: id, Before: 3}))
		second.at(2)
	}, "a")
}
