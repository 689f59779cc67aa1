package testcluster

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// bulkLoad is what bulk writers hand to their clients at once.
type bulkLoad struct {
	clients, logs int // the logs are spread over the clients
	bytes         int // of all together
}

// A quiet log shares its client with bulk writers whose backlog takes many seconds to cross the link to the bucket.
// It passes that backlog, and no batch is refused or sent twice.
func TestQuietLogPassesBacklog(t *testing.T) {
	for _, path := range clientPaths {
		for _, logs := range []int{1, 4} {
			t.Run(fmt.Sprintf("%s/%d logs", path.name, logs), func(t *testing.T) {
				if logs == 1 {
					testenv.Slow(t)
				}
				quietBesideBulk(t, path, bulkLoad{clients: 1, logs: logs, bytes: 32 << 20})
			})
		}
	}
	dialled := clientPaths[1]
	t.Run("many logs", func(t *testing.T) { quietBesideBulk(t, dialled, bulkLoad{clients: 1, logs: 64, bytes: 32 << 20}) })
	t.Run("many clients", func(t *testing.T) { quietBesideBulk(t, dialled, bulkLoad{clients: 16, logs: 16, bytes: 96 << 20}) })
}

func quietBesideBulk(t *testing.T, path clientPath, load bulkLoad) {
	const rate, entryBytes = 5e6, 32 << 10
	bubble.Test(t, func(t *testing.T) {
		m := newMeters(path.nodes)
		config := func(i int, conf *node.Config) {
			m.config(i, conf)
			conf.Cluster.Zone = fmt.Sprint("zone-", i)
		}
		c := New(t, path.nodes, WithConfig(config), WithNodeStore(func(_ int, raw blobstore.Raw, o *blobstore.Options) blobstore.Raw {
			*o = blobstore.Options{}
			store := cloudmodel.New(raw, cloudmodel.S3(), 1)
			return cloudmodel.NewLink(store, cloudmodel.LinkShape{Up: rate, Queue: 200 * time.Millisecond}, 1)
		}))
		pinned := wpd.LogConfig{Zone: "zone-0"} // or the leader would spread the logs
		var clients []*wpd.Client
		for range load.clients {
			clients = append(clients, path.client(c))
		}
		quiet := writerAtFirstNode(t, c, clients[0], "quiet", pinned)
		var writers []*wpd.Writer
		for i := range load.logs {
			writers = append(writers, writerAtFirstNode(t, c, clients[i%load.clients], fmt.Sprint("bulk-", i), pinned))
		}

		entry := wpd.Entry{Data: make([]byte, entryBytes)}
		for range 24 << 20 / entryBytes { // the node measures its link
			writers[0].AppendAsync(t.Context(), entry)
		}
		require.NoError(t, writers[0].Flush(t.Context()))

		began := time.Now()
		var calls sync.WaitGroup
		for _, w := range writers {
			calls.Go(func() {
				for range load.bytes / load.logs / entryBytes {
					w.AppendAsync(t.Context(), entry)
				}
				assert.NoError(t, w.Flush(t.Context()))
			})
		}
		crossing := time.Duration(float64(load.bytes) / rate * float64(time.Second))
		const every = 50 * time.Millisecond
		took := make([]time.Duration, crossing/every)
		for i := range took {
			calls.Go(func() {
				start := time.Now()
				_, err := quiet.Append(t.Context(), make([]byte, 1<<10))
				assert.NoError(t, err)
				took[i] = time.Since(start)
			})
			time.Sleep(every)
		}
		calls.Wait()

		slices.Sort(took)
		t.Logf("the quiet log's median is %v, and its longest wait %v", took[len(took)/2], took[len(took)-1])
		// The link takes 0.4 s for one bulk batch, and the node admits two of them at a time.
		require.Less(t, took[len(took)/2], time.Second, "the median")
		require.Less(t, took[len(took)-1], crossing/3, "the longest wait")
		require.Greater(t, time.Since(began), crossing, "the link was the limit")
		require.Equal(t, 0, c.Writer("bulk-0"))
		require.Zero(t, m.sum(t, 0, "wpd_rpc_refused_batches_total"))
		require.Zero(t, m.sum(t, 0, "wpd_wal_repeated_batches_total"))
	})
}
