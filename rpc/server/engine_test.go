package server_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
	"github.com/wpd-io/wpd/wal/metadata"
)

// engine is the logs and the metadata of a single node, in memory. These tests do not use package node,
// because Go would compile it a second time for them.
type engine struct {
	logs   *wal.Service
	member *cluster.Member
	faults *blobtest.Faults
}

func newEngine(t testing.TB, c wal.Config) (*engine, *blobtest.Mem) {
	t.Helper()
	mem := blobtest.NewMem()
	faults := blobtest.NewFaults(mem)
	store := blobstore.New(faults, blobstore.Options{RequestTimeout: time.Second, BackoffMin: time.Millisecond, BackoffMax: 20 * time.Millisecond, HedgePercent: -1})
	c.Logger = slog.New(slog.DiscardHandler)
	member, err := cluster.Open(t.Context(), cluster.Config{Bucket: store, Logger: c.Logger})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, member.Close()) })

	c.Store = store
	c.Meta = member
	c.Jobs = jobs.Held() // tests count requests to the store
	c.Identity = metadata.Identity{Cluster: member.ClusterID(), Incarnation: member.Incarnation(), Node: member.Identity(), Boot: member.Boot(), Nonce: member.Nonce()}
	logs, err := wal.Open(t.Context(), c)
	require.NoError(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		require.NoError(t, logs.Close(ctx))
	})
	return &engine{logs: logs, member: member, faults: faults}, mem
}

// startRouter returns a router to the engine's logs, which lasts until the test ends.
func (e *engine) startRouter(t testing.TB) *router.Router {
	r := router.New(router.Config{Draining: t.Context(), Closing: t.Context(), Logger: slog.New(slog.DiscardHandler)})
	r.SetMeta(e.member)
	r.Start(e.logs, positions.History{1})
	return r
}

// newClient returns a client that has only the calls on logs.
func newClient(logs logservice.Logs) *wpd.Client {
	type others struct{ servicetest.Stub } // one level deeper, so that the methods of logs win
	return wpd.NewClient(struct {
		logservice.Logs
		others
	}{Logs: logs})
}
