package compat_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/compat"
	"github.com/wpd-io/wpd/wal/offline"
)

// TestStoredObjects proves that the released data covers the object format of its feature level.
func TestStoredObjects(t *testing.T) {
	eachData(t, 1, func(t *testing.T, data compat.Data) {
		report := verify(t, data.Bucket)
		require.NotZero(t, report.Sealed, "the data has sealed chains")
		require.Greater(t, report.Chains, report.Sealed, "the data has open chains")

		want := []string{"opening", "fragment", "summary", "seal", "index", "codec none", "codec s2", "codec zstd"}
		if data.Level >= 3 {
			want = append(want, "pack", "compacted index", "chain with journals", "fragment from journals", "fork",
				"stream state in a fragment", "stream state in an index")
		}
		if data.Level >= 4 {
			want = append(want, "encrypted batch", "Kafka producer in a fragment", "Kafka producer in an index",
				"Kafka codec 1", "Kafka codec 2", "Kafka codec 3", "Kafka codec 4")
		}
		if data.Level >= 5 {
			want = append(want, "Kafka batch", "encrypted Kafka batch", "later key version", "record times", "cleaning settings", "fork with a base",
				"commit marker", "abort marker", "open transaction", "transactions in an index")
		}
		require.Subset(t, slices.Collect(maps.Keys(formatParts(t, data))), want)
	})
}

// formatParts returns, for each part of the format that the bucket uses, the key of the first object with it.
func formatParts(t *testing.T, data compat.Data) map[string]string {
	t.Helper()
	keys := map[string]string{}
	for _, path := range glob(t, data.Bucket, "chains/*/*", "index/*/*", "packs/*/*") {
		has := func(part string, found bool) {
			if found && keys[part] == "" {
				keys[part] = strings.TrimPrefix("file://"+filepath.ToSlash(path), data.Bucket+"/")
			}
		}
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		object, err := fragment.Decode(b)
		require.NoError(t, err, path)
		for _, batches := range object.Batches {
			for _, batch := range batches {
				has("codec "+batch.Codec().String(), true)
				has(fmt.Sprint("Kafka codec ", batch.KafkaCodec()), batch.KafkaCodec() != 0)
				has("encrypted batch", batch.Encrypted())
				has("Kafka batch", batch.Codec() == fragment.CodecKafka)
				has("encrypted Kafka batch", batch.Codec() == fragment.CodecKafka && batch.Encrypted())
				has("later key version", batch.Encrypted() && batch.KeyVersion() != 0)
				has("commit marker", batch.Marker() && batch.Commits())
				has("abort marker", batch.Marker() && !batch.Commits())
			}
		}
		kind, d := object.Head.Kind, object.Directory
		compacted := d.Index != nil && d.Index.Compacted
		has(kind.String(), !compacted)
		has("compacted index", compacted && len(d.Index.Logs) > 0)
		has("summary", d.Index != nil && kind == fragment.KindFragment)
		has("chain with journals", d.Opening != nil && d.Opening.Type == fragment.OpeningJournal)
		has("fragment from journals", d.Recovered != nil)
		has("fork", slices.ContainsFunc(d.Attached, func(a fragment.Attached) bool { return a.Fork != nil }))
		has("Kafka producer in a fragment", slices.ContainsFunc(d.States, hasKafka))
		has("Kafka producer in an index", d.Index != nil && slices.ContainsFunc(d.Index.States, hasKafka))
		has("stream state in a fragment", slices.ContainsFunc(d.States, hasStream))
		has("stream state in an index", d.Index != nil && slices.ContainsFunc(d.Index.States, hasStream))
		has("record times", d.HasRecordTimes())
		for _, a := range d.Attached {
			has("cleaning settings", a.Cleaning != nil)
			has("fork with a base", a.Cleaning != nil && a.Cleaning.Base != nil)
		}
		has("open transaction", slices.ContainsFunc(d.States, func(s fragment.LogState) bool { return len(s.Txns.AllOpen()) > 0 }))
		has("transactions in an index", d.Index != nil && slices.ContainsFunc(d.Index.States, func(s fragment.LogState) bool { return s.Txns != nil }))
	}
	return keys
}

func hasKafka(s fragment.LogState) bool  { return s.Kafka != nil }
func hasStream(s fragment.LogState) bool { return s.Stream != nil }

// TestStoredCluster proves that the data of a released cluster has what the other tests rely on.
func TestStoredCluster(t *testing.T) {
	eachData(t, 3, func(t *testing.T, data compat.Data) {
		require.Len(t, data.Peers, 2)
		require.NotEmpty(t, verify(t, data.Bucket).Checkpoint)

		uploaded := logEnds(t, data.Bucket)
		for _, name := range []string{"journal", "events"} {
			require.Greater(t, uploaded[name], wpd.LSN(1), name)
			require.Less(t, uploaded[name], end(logNamed(data.Logs, name)), "%s has entries that only the journals hold", name)
		}
		for _, dir := range dataDirs(data) {
			require.NotEmpty(t, glob(t, dir, "journal/*/*.journal"))
		}

		copied := logEnds(t, data.Backup)
		for _, l := range data.BackupLogs {
			require.Equal(t, end(&l), copied[l.Name], l.Name)
		}
		require.Less(t, copied["orders"], uploaded["orders"], "a further backup has something to add")
		rows := exported(t, data)
		require.NotEmpty(t, rows)
		require.Less(t, len(rows), len(logNamed(data.Logs, "events").Entries), "a further export has something to add")

		for what, has := range map[string]func(compat.Log) bool{
			"hold":          func(l compat.Log) bool { return len(l.Holds) > 0 },
			"retention":     func(l compat.Log) bool { return l.Config.RetentionAge > 0 && l.Config.RetentionBytes > 0 },
			"cursor":        func(l compat.Log) bool { return len(l.Cursors) > 0 && !l.Cursors[0].Hold },
			"cursor's hold": func(l compat.Log) bool { return len(l.Cursors) > 0 && l.Cursors[0].Hold },
			"written fork":  func(l compat.Log) bool { return l.ForkOf != "" && end(&l) > l.ForkAt },
			"unused fork":   func(l compat.Log) bool { return l.ForkOf != "" && end(&l) == l.ForkAt },
			"open stream":   func(l compat.Log) bool { return l.Stream != nil && l.Stream.Headers["Stream-Closed"] == "" },
			"closed stream": func(l compat.Log) bool { return l.Stream != nil && l.Stream.Headers["Stream-Closed"] != "" },
		} {
			assert.True(t, slices.ContainsFunc(data.Logs, has), "no %s", what)
		}
		for _, state := range []wpd.TokenState{wpd.TokenActive, wpd.TokenRevoked} {
			assert.True(t, slices.ContainsFunc(data.Tokens, func(k compat.Token) bool { return k.State == state && k.Secret != "" }), "no %s token", state)
		}
	})
}

func end(l *compat.Log) wpd.LSN { return l.First + wpd.LSN(len(l.Entries)) + wpd.LSN(l.Skipped) }

// logEnds returns the LSN after the last entry that a bucket has of each log.
func logEnds(t *testing.T, url string) map[string]wpd.LSN {
	t.Helper()
	store, err := blobstore.Open(t.Context(), url, blobstore.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	bucket, err := offline.Open(t.Context(), store, offline.Options{})
	require.NoError(t, err)
	ends := map[string]wpd.LSN{}
	for _, l := range bucket.Logs() {
		ends[l.Name] = l.End
	}
	return ends
}

// glob returns the files that match the patterns in a directory or a file:// bucket.
func glob(t *testing.T, dir string, patterns ...string) (files []string) {
	t.Helper()
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join(strings.TrimPrefix(dir, "file://"), pattern))
		require.NoError(t, err)
		files = append(files, found...)
	}
	return files
}
