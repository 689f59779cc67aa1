package testcluster

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// crowd is a cluster with many logs.
type crowd struct {
	*testing.T
	*Cluster
	writers []*wpd.Writer
	last    wpd.LSN // of every log
}

// create makes a log.
func (x *crowd) create(name, zone string) {
	x.Helper()
	log, err := x.Client().Create(x.T.Context(), name, wpd.LogConfig{Zone: zone})
	require.NoError(x, err)
	w, err := log.Writer(x.T.Context())
	require.NoError(x, err)
	x.writers = append(x.writers, w)
}

// put appends an entry to every log.
func (x *crowd) put() {
	x.Helper()
	ctx, cancel := context.WithTimeout(x.T.Context(), time.Minute)
	defer cancel()
	x.last++
	var pending []*wpd.Pending
	for _, w := range x.writers {
		pending = append(pending, w.AppendAsync(ctx, wpd.Entry{Data: fmt.Appendf(nil, "entry %d", x.last)}))
	}
	for _, p := range pending {
		at, err := p.Wait(ctx)
		require.NoError(x, err)
		require.Equal(x, x.last, at)
	}
}

// homes tells the name of the node that writes each log, once the client has heard
// that it is one of these.
func (x *crowd) homes(nodes ...int) (homes map[string]string) {
	x.Helper()
	names := x.Names(nodes...)
	x.Await("all logs to be written", func() bool {
		homes = make(map[string]string)
		all := true
		for log, err := range x.Client().Logs(x.T.Context(), "") {
			require.NoError(x, err)
			homes[log.Name] = log.Writer
			all = all && slices.Contains(names, log.Writer)
		}
		return all
	})
	return homes
}

// even says that nodes have as many logs as each other, but for a few.
func (x *crowd) even(homes map[string]string, nodes ...int) {
	x.Helper()
	shares := make(map[string]int)
	for _, name := range homes {
		shares[name]++
	}
	for _, name := range x.Names(nodes...) {
		require.InDelta(x, len(homes)/len(nodes), shares[name], float64(len(homes)/10), "%v", shares)
	}
}

// moved counts the logs that have another home now.
func moved(before, now map[string]string) (n int) {
	for log, home := range now {
		if before[log] != home {
			n++
		}
	}
	return n
}

// TestBalance: the logs of a node that is gone are spread over those that are left. A
// new node gets its share, no more than so many a second, and with it the log that asks
// for its zone.
func TestBalance(t *testing.T) {
	t.Parallel()
	const logs, movesPerSecond = 30, 2
	bubble.Test(t, func(t *testing.T) {
		x := &crowd{T: t, Cluster: New(t, 3, WithConfig(func(i int, c *node.Config) {
			c.Cluster.MovesPerSecond, c.Cluster.Zone = movesPerSecond, fmt.Sprint("zone-", i)
		}))}
		for i := range logs {
			x.create(fmt.Sprint("log-", i), "")
		}
		x.create("homesick", "zone-3")
		x.put()
		time.Sleep(2 * time.Second) // for two renewals after placing a log, the leader may count it twice
		gone := x.Writer("log-0")
		x.Kill(gone)
		x.put()
		left := x.others(gone)
		now := x.homes(left...)
		x.even(now, left...)

		added := x.Add()
		left = append(left, added)
		x.Await("a log to move", func() bool { return moved(now, x.homes(left...)) > 0 })
		time.Sleep(500 * time.Millisecond) // logs move once a second: look in between
		for range 90 {
			last := now
			now = x.homes(left...)
			require.LessOrEqual(t, moved(last, now), movesPerSecond)
			time.Sleep(time.Second)
		}
		x.even(now, left...)
		require.Equal(t, x.Node(added).Name, now["homesick"])
		x.put()
		for _, w := range x.writers {
			require.NoError(t, w.Close())
		}
	})
}
