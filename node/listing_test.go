package node_test

import (
	"iter"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestListingsOfSnapshotsAndTrashNeedTheLeader(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), t.Context()
		client := c.Node(0).Node().Client()
		requireWrites(t, c, 0, "gone")
		require.NoError(t, client.Delete(ctx, "gone"))
		log, err := client.Create(ctx, "kept", wpd.LogConfig{})
		require.NoError(t, err)
		_, err = log.SaveSnapshot(ctx, wpd.Before(1), strings.NewReader("state"), wpd.SnapshotOptions{})
		require.NoError(t, err)
		first := func(items iter.Seq2[wpd.TrashItem, error]) (name string, _ error) {
			for item, err := range items {
				return item.Name, err
			}
			return "", nil
		}
		requireAnswer := func(code int, text, method, path, body string) {
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost/"+path, strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			node.APIHandler(c.Node(0).Node()).ServeHTTP(w, r)
			require.Equal(t, code, w.Code, w.Body.String())
			require.Contains(t, w.Body.String(), text)
		}

		c.Kill(1, 2)
		_, err = log.Snapshots(ctx)
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.ErrorContains(t, err, "KnownLogs")
		_, err = first(client.Trash(ctx, ""))
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		requireAnswer(503, "strict=false", "GET", "v1/snapshots/kept", "")

		known, err := log.KnownSnapshots(ctx)
		require.NoError(t, err)
		require.Len(t, known, 1)
		name, err := first(client.KnownTrash(ctx, ""))
		require.NoError(t, err)
		require.Equal(t, "gone", name)
		requireAnswer(200, "next_lsn", "GET", "v1/snapshots/kept?strict=false", "")
		requireAnswer(200, "gone", "POST", "ui/api/wpd.log.v1.TrashService/ListTrash", "{}")

		restored := false
		reader, err := log.Reader(ctx, wpd.Earliest, wpd.AllowStale(), wpd.Restore(func(*wpd.Snapshot) error {
			restored = true
			return nil
		}))
		require.NoError(t, err)
		require.NoError(t, reader.Close())
		require.True(t, restored)
	})
}
