package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func (b *statelessBucket) entryBytes() (n int) {
	for _, key := range append(b.mem.Keys(fragment.ChainsPrefix()), b.mem.Keys(fragment.PacksPrefix())...) {
		object, _ := b.mem.Object(key)
		n += len(object)
	}
	return n
}

func TestStatelessShortLivesFreeSpace(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *instance){
		"closed at once": func(t *testing.T, in *instance) { require.NoError(t, in.Close()) },
		"killed after 5 s": func(_ *testing.T, in *instance) {
			time.Sleep(5 * time.Second)
			in.kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				const entryBytes, lives = 20_000, 30
				b := newStatelessBucket(t)
				b.config.CloseTimeout = 30 * time.Second
				for i := range lives {
					in := b.start()
					_, err := in.Client().CreateOrOpen(t.Context(), "a", wpd.LogConfig{RetentionBytes: entryBytes})
					require.NoError(t, err)
					in.put(t, "kept", fmt.Sprint(i+1)) // so that no chain is retired
					in.put(t, "a", strings.Repeat("x", entryBytes))
					end(t, in)
					time.Sleep(5 * time.Minute)
				}
				require.Less(t, b.entryBytes(), lives*entryBytes/2)
				in := b.start()
				require.Equal(t, entriesExcept(lives), in.get(t, "kept"))
				trimmed, err := in.Client().Log(t.Context(), "a")
				require.NoError(t, err)
				info, err := trimmed.Info(t.Context()) // retention could overtake a read
				require.NoError(t, err)
				require.EqualValues(t, lives+1, info.Tail)
				require.LessOrEqual(t, int(info.Tail-info.First), 4)
				require.NoError(t, in.Close())
				b.requireWhole()
			})
		})
	}
}

func TestShortLivesWithADataDirectoryFreeSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const entryBytes, lives = 20_000, 12
		b := newStatelessBucket(t)
		b.config = node.Config{DataDir: t.TempDir(), NoSync: true, MinFree: -1, CloseTimeout: 30 * time.Second}
		for range lives {
			in := b.start()
			_, err := in.Client().CreateOrOpen(t.Context(), "a", wpd.LogConfig{RetentionBytes: entryBytes})
			require.NoError(t, err)
			in.put(t, "a", strings.Repeat("x", entryBytes))
			require.NoError(t, in.Close())
			time.Sleep(11 * time.Minute)
		}
		require.Less(t, b.entryBytes(), lives*entryBytes/2)
		b.requireWhole()
	})
}

func TestStatelessShortLivesExpireAndClean(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		b.config.CloseTimeout = 30 * time.Second
		in := b.start()
		table, err := in.Client().Create(ctx, "table", wpd.LogConfig{Compaction: api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin}})
		require.NoError(t, err)
		w, err := table.Writer(ctx)
		require.NoError(t, err)
		_, err = w.AppendBatch(ctx, []wpd.Entry{wpd.Keyed([]byte("k"), []byte("old")), wpd.Keyed([]byte("k"), []byte("new"))})
		require.NoError(t, err)
		in.put(t, "deleted", "1")
		require.NoError(t, in.Client().Delete(ctx, "deleted"))
		created, put := httptest.NewRecorder(), httptest.NewRequest("PUT", "http://localhost/v1/stream/s", nil)
		put.Header.Set("Stream-TTL", "60")
		node.APIHandler(in.Node).ServeHTTP(created, put)
		require.Equal(t, http.StatusCreated, created.Code)
		require.NoError(t, in.Close())

		time.Sleep(30 * 24 * time.Hour)
		require.NoError(t, b.start().Close())

		in = b.start()
		require.Equal(t, []string{"new"}, in.get(t, "table"))
		require.ErrorIs(t, errOf(in.Client().Log(ctx, "s")), wpd.ErrNotFound)
		status, err := in.Client().GCStatus(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 2, status.TrashItems, "after so long a gap, the trash keeps the log and the stream for a window")
		require.NoError(t, in.Close())

		time.Sleep(24 * time.Hour)
		in = b.start()
		time.Sleep(30 * time.Second)
		require.EqualValues(t, 1, in.Logs().Scrub().Passes)
		require.NoError(t, in.Close())

		in = b.start()
		status, err = in.Client().GCStatus(ctx)
		require.NoError(t, err)
		require.Zero(t, status.TrashItems)
		require.NoError(t, in.Close())
	})
}

func TestStatelessRestartOwesNoCycleWithinTheInterval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		in.put(t, "a", "1")
		require.NoError(t, in.Close())
		time.Sleep(time.Hour)
		for _, overdue := range []bool{true, false, false} {
			before := len(b.mem.Keys(checkpoint.Prefix))
			in := b.start()
			created := in.faults.Count(blobtest.Create)
			time.Sleep(30 * time.Second)
			if !overdue {
				require.Len(t, b.mem.Keys(checkpoint.Prefix), before)
				require.Less(t, in.faults.Count(blobtest.Create)-created, 5)
			} else {
				status, err := in.Client().GCStatus(t.Context())
				require.NoError(t, err)
				require.WithinDuration(t, time.Now(), status.Collected, 30*time.Second)
			}
			require.NoError(t, in.Close())
		}
	})
}
