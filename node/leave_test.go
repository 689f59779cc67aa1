package node_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestLeave: a leader that stops hands over all that it writes, and leadership,
// within its CloseTimeout: what was on its way, and what comes next, is stored
// before its lease could lapse.
func TestLeave(t *testing.T) {
	const closeTimeout = node.LeaseTTLDefault
	bubble.Test(t, func(t *testing.T) {
		var said lockedBuffer
		c := testcluster.New(t, 3, testcluster.WithLogger(slog.New(slog.NewTextHandler(&said, nil))),
			testcluster.WithConfig(func(_ int, x *node.Config) { x.CloseTimeout, x.Cluster.MovesPerSecond = closeTimeout, -1 }))
		leader := c.Node(c.Leader())
		var writers []*wpd.Writer
		for i := range 20 {
			log, err := c.Client().Create(t.Context(), fmt.Sprint("log-", i), wpd.LogConfig{})
			require.NoError(t, err)
			_, err = leader.Node().MoveLog(t.Context(), log.Name(), leader.Name)
			require.NoError(t, err)
			writers = append(writers, openWriter(t, log))
		}
		var pending []*wpd.Pending
		put := func() {
			for _, w := range writers {
				pending = append(pending, w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("x")}))
			}
		}
		put()
		start := time.Now()
		require.NoError(t, leader.Stop())
		put()
		for _, p := range pending {
			_, err := p.Wait(t.Context())
			require.NoError(t, err)
		}
		require.Less(t, time.Since(start), closeTimeout)
		require.NotContains(t, said.String(), "handed over;", "logs or leadership were not")
	})
}

// TestLeaveLeads: a leader that stops hands leadership over also where its logs
// can't be handed over in time: its store hangs.
func TestLeaveLeads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var said lockedBuffer
		c := testcluster.New(t, 3, testcluster.WithLogger(slog.New(slog.NewTextHandler(&said, nil))))
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		leader := c.Node(c.Leader())
		_, err = leader.Node().MoveLog(t.Context(), "a", leader.Name)
		require.NoError(t, err)
		w := openWriter(t, log)
		rule := leader.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
		pending := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("x")})
		require.NoError(t, rule.Wait(t.Context(), 1))
		require.Error(t, leader.Stop(), "its chain has no end")
		require.Contains(t, said.String(), "not all logs were handed over")
		require.NotContains(t, said.String(), "leadership was not handed over")
		rule.Release()
		_, err = pending.Wait(t.Context())
		require.NoError(t, err, "another node has it")
	})
}

// TestLeaveLast: nodes are stopped one after the other. The last finds no majority to
// seal its chain with, and does not wait for one until its CloseTimeout; the next start
// does it.
func TestLeaveLast(t *testing.T) {
	const closeTimeout = time.Minute
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, x *node.Config) { x.CloseTimeout = closeTimeout }))
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		w := openWriter(t, log)
		_, err = w.Append(t.Context(), []byte("x"))
		require.NoError(t, err)
		last := c.Writer("a")
		for _, i := range c.All() {
			if i != last {
				require.NoError(t, c.Node(i).Stop())
			}
		}
		start := time.Now()
		require.NoError(t, c.Node(last).Stop(), "all entries are in the bucket")
		require.Less(t, time.Since(start), closeTimeout/4)
		c.Start(c.All()...)
		at, err := w.Append(t.Context(), []byte("y"))
		require.NoError(t, err)
		require.EqualValues(t, 2, at)
	})
}
