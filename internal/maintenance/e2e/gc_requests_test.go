package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// counted is a node in fake time whose requests are recorded.
type counted struct {
	t    *testing.T
	cfg  node.Config
	node *node.Node

	mu  sync.Mutex
	ops []blobtest.Op
}

func newCounted(t *testing.T, interval time.Duration) *counted {
	c, faults := &counted{t: t}, blobtest.NewFaults(blobtest.NewMem())
	faults.Hook(func(_ context.Context, op blobtest.Op) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ops = append(c.ops, op)
		return nil
	})
	c.cfg = node.Config{Store: blobstore.New(faults, blobstore.Options{}), DataDir: t.TempDir(), NoSync: true}
	c.cfg.GC.Interval, c.cfg.Log.ScrubBytesPerSec = interval, -1
	c.open()
	t.Cleanup(func() { require.NoError(t, c.node.Close()) })
	return c
}

func (c *counted) open() {
	var err error
	c.node, err = node.Open(c.t.Context(), c.cfg)
	require.NoError(c.t, err)
}

// log creates a log with two entries, each in a fragment of its own.
func (c *counted) log(name string, config wpd.LogConfig) *wpd.Log {
	log, err := c.node.Client().Create(c.t.Context(), name, config)
	require.NoError(c.t, err)
	w, err := log.Writer(c.t.Context())
	require.NoError(c.t, err)
	for range 2 {
		_, err = w.Append(c.t.Context(), make([]byte, 100))
		require.NoError(c.t, err)
	}
	require.NoError(c.t, w.Close())
	return log
}

// during returns the requests of f for the objects of chains, by kind.
func (c *counted) during(f func()) map[blobtest.Kind]int {
	c.mu.Lock()
	c.ops = nil
	c.mu.Unlock()
	f()
	c.mu.Lock()
	defer c.mu.Unlock()
	n := map[blobtest.Kind]int{}
	for _, op := range c.ops {
		if dir, _, _ := strings.Cut(op.Key, "/"); dir == "" || dir == "chains" || dir == "index" || dir == "packs" {
			n[op.Kind]++
		}
	}
	return n
}

func TestUnchangedChainsCostNoRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const chains = 10
		c := newCounted(t, 2*time.Second)
		for i := range chains {
			c.log(fmt.Sprint("log", i), wpd.LogConfig{})
			require.NoError(t, c.node.Close())
			c.open()
		}
		cycles := func() { time.Sleep(10 * time.Second) }
		create := func(name string) {
			_, err := c.node.Client().Create(t.Context(), name, wpd.LogConfig{})
			require.NoError(t, err)
		}
		run := func() {
			_, err := c.node.Client().RunGC(t.Context())
			require.NoError(t, err)
		}
		cycles()
		run()
		cycles()

		background := c.during(func() { create("a"); cycles() })
		asked := c.during(func() { create("b"); run() })
		call := c.during(func() {
			log, err := c.node.Client().Log(t.Context(), "log3")
			require.NoError(t, err)
			require.NoError(t, log.Trim(t.Context(), 3))
		})
		trim := c.during(cycles)
		t.Logf("%d chains: background %v, gc run %v, after a trim %v", chains, background, asked, trim)
		require.Empty(t, background)
		require.Equal(t, map[blobtest.Kind]int{blobtest.List: 3}, asked, "it still looks for what paused writers have left")
		require.Equal(t, 3, trim[blobtest.Delete], "the pack, and both copies of its index")
		require.Less(t, trim[blobtest.Read], 12)
		require.LessOrEqual(t, call[blobtest.Read]+trim[blobtest.Read], 13,
			"the call reads two indexes and the pack, to look for a large value; the collector reads the new index once more, before it deletes what that replaces")
	})
}

func TestUsageReadsNoObjectForItsSize(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		logs := testenv.Pick(200, 20000)
		c := newCounted(t, -1)
		require.NoError(t, c.node.Close())
		c.cfg.Log.CutFragments = uint64(logs) * 3 / 10
		c.open()
		for i := range logs {
			c.log(fmt.Sprint("log", i), wpd.LogConfig{RetentionAge: time.Duration(i%2) * time.Hour})
			synctest.Wait() // appends take no time here, so they could leave a running cut far behind
		}
		time.Sleep(3 * time.Second)
		var u wpd.Usage
		du := func() {
			var err error
			u, err = c.node.Client().Usage(t.Context(), "")
			require.NoError(t, err)
		}
		first, second := c.during(du), c.during(du)
		t.Logf("%d logs, %d objects: the first du %v, the second %v", logs, u.Objects, first, second)
		require.Less(t, first[blobtest.Read], int(c.cfg.Log.CutFragments)+20, "the indexes, and the fragments that are in no cut")
		require.Less(t, second[blobtest.Read], 20, "the indexes")

		plan, err := c.node.Client().PlanGC(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, plan.Objects-2, u.ReclaimableObjects, "the checkpoint of the stop is only renewed")
		require.Equal(t, plan.Bytes-plan.CopiedBytes, u.ReclaimableBytes, "the dry run reads each size")
	})
}
