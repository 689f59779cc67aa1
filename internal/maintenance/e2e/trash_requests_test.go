package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/streams"
)

// trashWorld is a node, its embedded client, and a service that has dialled it.
type trashWorld struct {
	*testing.T
	node    *node.Node
	client  *wpd.Client
	dialled *client.Service
	logs    int
}

func newTrashWorld(t *testing.T) *trashWorld {
	site := &testcluster.World{Raw: blobtest.NewMem(), Network: &testcluster.Network{}, Config: node.Config{GC: node.GCConfig{Interval: -1}}}
	p, err := site.Start(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Stop()) })
	w := &trashWorld{T: t, node: p.Node, client: p.Node.Client(), dialled: p.Client().Service().(*client.Service)}
	require.NoError(t, w.client.SetTrashWindow(t.Context(), time.Hour))
	return w
}

// newLog returns a log with one entry, which was appended a second ago.
func (w *trashWorld) newLog() *wpd.Log {
	w.logs++
	log, err := w.client.Create(w.Context(), fmt.Sprint("log", w.logs), wpd.LogConfig{})
	require.NoError(w, err)
	writer, err := log.Writer(w.Context())
	require.NoError(w, err)
	_, err = writer.Append(w.Context(), []byte("entry"))
	require.NoError(w, err)
	require.NoError(w, writer.Close())
	time.Sleep(time.Second)
	return log
}

func (w *trashWorld) trashed(prefix string) []api.TrashItem {
	items, err := w.dialled.ListTrash(w.Context(), logservice.TrashListing{Prefix: prefix})
	require.NoError(w, err)
	return items
}

func TestRequestsReachTheTrash(t *testing.T) {
	for name, service := range map[string]func(*trashWorld) logservice.Logs{
		"dialled":  func(w *trashWorld) logservice.Logs { return w.dialled },
		"embedded": func(w *trashWorld) logservice.Logs { return w.client.Service() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w, ctx := newTrashWorld(t), t.Context()
				logs := service(w)
				for keep, items := range map[bool]int{false: 0, true: 1} {
					log := w.newLog()
					require.NoError(t, logs.Trim(ctx, logservice.Trim{Log: log.ID(), Before: 2, Keep: keep}))
					require.Len(t, w.trashed(log.Name()), items)

					log = w.newLog()
					first, err := logs.TrimByTime(ctx, logservice.TrimByTime{Log: log.ID(), Before: fragment.Micros(time.Now().UnixMicro()), Keep: keep})
					require.NoError(t, err)
					require.EqualValues(t, 2, first)
					require.Len(t, w.trashed(log.Name()), items)
				}

				log := w.newLog()
				require.NoError(t, logs.Delete(ctx, logservice.Delete{Log: log.ID(), Owner: "ann"}))
				items := w.trashed(log.Name())
				require.Len(t, items, 1)
				require.Equal(t, "ann", items[0].By)
			})
		})
	}
}

func TestCyclesPurgeOnlyWhatTheRequestSays(t *testing.T) {
	for name, service := range map[string]func(*trashWorld) *wpd.Client{
		"embedded": func(w *trashWorld) *wpd.Client { return w.client },
		"dialled":  func(w *trashWorld) *wpd.Client { return wpd.NewClient(w.dialled) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w, ctx := newTrashWorld(t), t.Context()
				c := service(w)
				for range 3 {
					log, err := c.Log(ctx, w.newLog().Name())
					require.NoError(t, err)
					require.NoError(t, c.Service().Trim(ctx, logservice.Trim{Log: log.ID(), Before: 2, Keep: true}))
				}
				items := w.trashed("")
				require.Len(t, items, 3)
				collector := c.Service()

				purging, err := collector.PlanGC(ctx, logservice.EmptyingCycle, nil)
				require.NoError(t, err)
				keeping, err := c.PlanGC(ctx, nil)
				require.NoError(t, err)
				require.Less(t, keeping.Bytes-keeping.CopiedBytes, purging.Bytes-purging.CopiedBytes)
				requested, err := collector.PlanGC(ctx, logservice.Cycle{}, nil)
				require.NoError(t, err)
				require.Equal(t, keeping, requested)

				require.NoError(t, c.StartGC(ctx))
				_, err = c.RunGC(ctx)
				require.NoError(t, err)
				require.Len(t, w.trashed(""), 3)

				require.NoError(t, collector.StartGC(ctx, logservice.Cycle{PurgeThrough: items[0].ID}))
				require.Len(t, w.trashed(""), 2)
				_, err = collector.RunGC(ctx, logservice.Cycle{PurgeThrough: items[1].ID})
				require.NoError(t, err)
				require.Len(t, w.trashed(""), 1)
				_, err = collector.RunGC(ctx, logservice.EmptyingCycle)
				require.NoError(t, err)
				require.Empty(t, w.trashed(""))
			})
		})
	}
}

func TestAnExpiredStreamIsNotKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, ctx := newTrashWorld(t), t.Context()
		local := w.node.Logs().Streams()
		expires := fragment.Micros(time.Now().Add(time.Second).UnixMicro())
		log, err := local.Create(ctx, streams.Creation{Name: "s", Attributes: streams.Attributes{ExpiresAt: &expires}, EntryBytesMax: 1024})
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		_, err = local.Do(ctx, streams.Request{Log: log})
		require.ErrorIs(t, err, api.ErrDeleted)
		require.Empty(t, w.trashed(""))
	})
}
