package wal_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// uncached makes every read of a node go to the bucket.
func uncached(c *wal.Config) { c.CacheBytes = -1 }

// collector is the metadata of a node that only collects garbage.
type collector struct {
	*view
	g *group
}

func (collector) Identity() string { return "collector" }
func (collector) Leads() bool      { return true }

func (c collector) FreezeApplied() (f *fsm.Frozen, _ error) {
	c.View(func(s *fsm.State) { f = s.Freeze() })
	return f, nil
}

// Propose answers a request for cuts in the name of frozen nodes, so that a cycle takes no time.
func (c collector) Propose(ctx context.Context, command *fsmpb.Command) (fsm.Result, error) {
	r, err := c.view.Propose(ctx, command)
	if command.GetRequestCuts() == nil {
		return r, err
	}
	for _, m := range c.g.alive() {
		if _, frozen := m.view.still(); frozen {
			for _, x := range c.g.chains(m.name) {
				c.all.commit(fsm.NewCutsDone(x.Epoch, c.Applied()))
			}
		}
	}
	return r, err
}

// collect runs a whole cycle of garbage collection.
func (g *group) collect() gc.Report {
	g.Helper()
	v := g.meta.view("collector", 0)
	defer g.meta.close(v)
	r, err := gc.New(gc.Config{Store: blobstore.New(g.mem, blobstore.Options{}), Meta: collector{v, g}, Interval: time.Hour}).Collect(g.Context(), logservice.Cycle{})
	require.NoError(g, err)
	return r
}

func (g *group) chain(e fragment.Epoch) *fsm.Chain {
	g.Helper()
	c, ok := g.meta.now().state.Chain(e)
	require.True(g, ok)
	return c
}

// collected checks that a fragment is no longer in the bucket.
func (g *group) collected(e fragment.Epoch, n uint64) {
	g.Helper()
	require.NotContains(g, g.mem.Keys("chains/"), fragment.ChainKey(e, n))
}

// lose removes an object, and returns a function that puts it back.
func (g *group) lose(key string) (restore func()) {
	g.Helper()
	b, _ := g.mem.Object(key)
	require.True(g, g.mem.Lose(key), key)
	return func() { g.mem.Put(key, b) }
}

// pauseReads stops a node's reads of a chain's objects, however long their timeout is. start
// must lead to such a read.
func (m *member) pauseReads(e fragment.Epoch, start func()) (resume func()) {
	reached, resumed := make(chan struct{}), make(chan struct{})
	reach := sync.OnceFunc(func() { close(reached) })
	m.faults.Hook(func(_ context.Context, op blobtest.Op) error {
		if op.Kind == blobtest.Read && strings.HasPrefix(op.Key, fragment.ChainPrefix(e)) {
			reach()
			<-resumed
		}
		return nil
	})
	start()
	<-reached
	synctest.Wait()
	return func() { close(resumed) }
}

// drain reads a stream to its end, which gives nil, or to its first error.
func drain(t testing.TB, st api.Stream) (all []string, err error) {
	t.Helper()
	for {
		c, err := st.Next(t.Context())
		if errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return all, err
		}
		all = append(all, chunkWords(t, c)...)
	}
}

func (m *member) stream(id fragment.LogID) api.Stream {
	m.g.Helper()
	st, err := m.Read(m.g.Context(), api.ReadRequest{Log: id})
	require.NoError(m.g, err)
	m.g.Cleanup(func() { require.NoError(m.g, st.Close()) })
	return st
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}
