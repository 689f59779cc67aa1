package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

// A node keeps all but a log's last two extents in runs of 64. Each entry here has an extent of its own.
func TestLogWithRunsOfExtents(t *testing.T) {
	t.Parallel()
	const entries, trimmed, forkAt = 140, 30, 100
	inWorld(t, 3, nil, func(w *world) {
		log := w.create("a", wpd.LogConfig{})
		for i := range entries {
			w.move(log, i%3)
			w.append(log)
		}
		_, err := log.Fork(w.Context(), "fork", wpd.ForkOptions{At: forkAt})
		require.NoError(w, err)
		require.NoError(w, log.Trim(w.Context(), trimmed+1))
		w.gc()
		w.gc()
		want := map[string][]string{"a": numbers(trimmed+1, entries+1), "fork": numbers(1, forkAt)}
		requireAll := func(c *wpd.Client) {
			for name, texts := range want {
				require.Equal(w, texts, w.texts(c, name), name)
			}
		}
		requireAll(w.Client())
		info, err := log.Info(w.Context())
		require.NoError(w, err)
		require.Len(w, info.Extents, entries-trimmed)

		copied := blobtest.NewMem()
		store := blobstore.New(keepOpen{copied}, blobstore.Options{})
		require.NoError(w, errorOf(node.Backup(w.Context(), w.Node(1).Node(), node.BackupConfig{ToStore: store})))
		decoded, err := decoder.Read(copied.Keys(""), func(key string) ([]byte, error) {
			b, _ := copied.Object(key)
			return b, nil
		})
		require.NoError(w, err)
		have := map[string][]string{}
		for _, l := range decoded {
			for _, e := range l.Committed() {
				have[l.Name] = append(have[l.Name], string(e.Data))
			}
		}
		require.Equal(w, want, have, "by the second decoder")
		restored, report := w.startOn(store)
		require.Empty(w, report.Lost)
		requireAll(restored.Client())
	})
}

func numbers(from, to int) (texts []string) {
	for n := from; n < to; n++ {
		texts = append(texts, fmt.Sprint(n))
	}
	return texts
}

func (w *world) texts(c *wpd.Client, name string) (all []string) {
	log, err := c.Log(w.Context(), name)
	require.NoError(w, err)
	for e, err := range log.Read(w.Context(), wpd.Earliest) {
		require.NoError(w, err)
		all = append(all, string(e.Data))
	}
	return all
}
