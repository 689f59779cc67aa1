package compat_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/dev/compat"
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
		if data.Level >= 6 {
			want = append(want, "number of journals", "deleted producers", "import in a fragment", "promoted import", "import of a cleaned log",
				"fork of an import", "sparse batch", "absent LSNs in a fragment", "positions for the trash")
			require.NotEmpty(t, glob(t, data.Bucket, "interim/checkpoints/*"))
			require.Len(t, glob(t, data.Backup, "backup/runs/*", "backup/summary"), 2)
			fields := append(fieldsOfLevel6(data.Level), "Head.last_backup", "Node.kafka_listeners")
			require.Subset(t, metadataFields(t, data.Snapshot), fields)
		}
		if data.Level >= 7 {
			want = append(want, "level of a chain", "term above 32 bits", "batch of a deep pipeline", "deep pipeline in a fragment")
			require.NotEmpty(t, glob(t, data.KeyStore, "copies/*/from/*"))
			fields := append(fieldsOfLevel7(), "Head.backup_targets")
			require.Subset(t, metadataFields(t, data.Snapshot), fields)
		}
		if data.Level >= 8 {
			require.NotZero(t, report.AcceptedLost)
			require.Subset(t, metadataFields(t, data.Snapshot), []string{"Record.lost_objects", "Record.lost_entries"})
		}
		require.Subset(t, slices.Collect(maps.Keys(formatParts(t, data))), want)
	})
}

// TestStoredStatelessObjects is TestStoredObjects for the bucket of a stateless node.
func TestStoredStatelessObjects(t *testing.T) {
	eachStatelessData(t, func(t *testing.T, _ compat.Release, data compat.Data) {
		want := []string{"index root", "compacted index root", "index part", "absent LSNs in a pack", "part of a shard's entry", "positions for the trash"}
		fields := append(fieldsOfLevel6(data.Level), "Head.trash_since_micros", "Record.extent_run", "Log.recovered_ends")
		if data.Level >= 7 {
			want = append(want, "level of a chain", "term above 32 bits", "batch of a deep pipeline")
			fields = append(fields, fieldsOfLevel7()...)
		}
		if data.Level >= 8 {
			want = append(want, "chain with journal buckets", "fragment from journals")
			fields = append(fields, "Record.lost_objects", "Record.lost_entries")
			requireJournalBuckets(t, data)
		}
		require.Subset(t, slices.Collect(maps.Keys(formatParts(t, data))), want)
		require.NotEmpty(t, glob(t, data.Bucket, "takeovers/*"))
		require.Len(t, glob(t, data.Bucket, "incarnations/*"), 3, "two conversions and a recovery")

		checkpoints := glob(t, data.Bucket, "checkpoint-parts/*")
		newest := checkpoints[len(checkpoints)-1]
		require.Subset(t, metadataFields(t, newest), fields)
		if data.Level >= 8 {
			requireEarlierBase(t, newest)
		}
		records := glob(t, data.Bucket, "metadata/*")
		require.Greater(t, filepath.Base(records[len(records)-1]), filepath.Base(newest), "some changes are only in records")
	})
}

// requireJournalBuckets requires journals of a sealed and of an open chain, and entries that only they hold.
func requireJournalBuckets(t *testing.T, data compat.Data) {
	t.Helper()
	require.Len(t, data.JournalBuckets, 3)
	for _, bucket := range data.JournalBuckets {
		require.NotEmpty(t, glob(t, bucket, "slots/*/stop"))
		require.NotEmpty(t, glob(t, bucket, "open/*"))
	}
	var fields []string // only an unsealed chain names its journal buckets
	for _, checkpoint := range glob(t, data.Bucket, "checkpoint-parts/*") {
		fields = append(fields, metadataFields(t, checkpoint)...)
	}
	require.Subset(t, fields, []string{"Chain.journal_buckets", "Chain.journal_nonce"})
	uploaded := logEnds(t, data.Bucket)
	for _, name := range []string{"journal", "secret-journal"} {
		require.Less(t, uploaded[name], end(logNamed(data.Logs, name)), name)
	}
}

// fieldsOfLevel6 are the fields of the metadata that recorder.addLevel6 uses at a feature level.
func fieldsOfLevel6(level uint64) []string {
	fields := []string{
		"Head.trash_window_micros", "Head.topic_defaults", "Record.cut_run", "Record.log_snapshot", "Record.trash_item",
		"Log.import", "Log.importer", "Log.former_id", "LogConfig.producer_expiry_micros", "LogSnapshot.key_id", "LogSnapshot.keep_from",
		"Import.promoted", "Import.cleaned", "Token.changes", "Token.subject", "Token.user", "Token.verifier", "Token.decoy_key", "Token.claim",
	}
	if level == 6 { // later items follow their logs, and have no fixed tail
		fields = append(fields, "Log.trash_tail")
	}
	return fields
}

// fieldsOfLevel7 are the fields of feature level 7 that a cluster and a stateless node both have.
func fieldsOfLevel7() []string {
	return []string{
		"Log.term64", "LogSnapshot.metadata", "LogSnapshot.pinned_until_micros", "Record.value_span", "Record.trash_commit",
		"MirrorState.overrides", "MirrorState.stop_cause", "MirrorState.stop_reason",
	}
}

// metadataFields returns the fields that a snapshot of the metadata sets, as "Message.field".
func metadataFields(t *testing.T, file string) []string {
	t.Helper()
	b, err := os.ReadFile(file)
	require.NoError(t, err)
	const headBytes, checksumBytes = 12, 4
	records := bytes.NewReader(b[headBytes : len(b)-checksumBytes])
	fields := map[string]bool{}
	for records.Len() > 0 {
		var record fsmpb.Record
		require.NoError(t, protodelim.UnmarshalFrom(records, &record))
		require.NoError(t, protorange.Range(record.ProtoReflect(), func(v protopath.Values) error {
			if step := v.Index(-1).Step; step.Kind() == protopath.FieldAccessStep {
				fields[strings.TrimPrefix(string(step.FieldDescriptor().FullName()), "wpd.fsm.v1.")] = true
			}
			return nil
		}))
	}
	return slices.Collect(maps.Keys(fields))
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
		if strings.HasPrefix(filepath.Base(path), "part-") { // it holds several objects
			has("index part", true)
			continue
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
				has("sparse batch", batch.Sparse())
				has("batch of a deep pipeline", batch.DeepPipeline())
				has("part of a shard's entry", shardVersion(t, batch) == 128)
				has("positions for the trash", shardVersion(t, batch) == 129)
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
			has("term above 32 bits", a.Term64 != 0)
			has("cleaning settings", a.Cleaning != nil)
			has("fork with a base", a.Cleaning != nil && a.Cleaning.Base != nil)
			if i := a.Import; i != nil {
				has("import in a fragment", !i.Promoted)
				has("promoted import", i.Promoted)
				has("import of a cleaned log", i.Cleaned.To != 0)
				has("fork of an import", i.Source == "")
			}
		}
		has("level of a chain", d.Level > 0)
		has("deep pipeline in a fragment", slices.ContainsFunc(d.States, hasDeepPipeline))
		has("chain with journal buckets", len(d.JournalBuckets) > 0)
		has("number of journals", d.Journals > 0)
		has("index root", d.Root != nil && strings.Contains(path, "/index/"))
		has("compacted index root", d.Root != nil && strings.Contains(path, "/packs/"))
		has("deleted producers", slices.ContainsFunc(d.States, func(s fragment.LogState) bool { return len(s.Deleted) > 0 }))
		has("absent LSNs in a "+kind.String(), slices.ContainsFunc(d.Slices, func(s fragment.Slice) bool { return s.Absent > 0 }))
		has("open transaction", slices.ContainsFunc(d.States, func(s fragment.LogState) bool { return len(s.Txns.AllOpen()) > 0 }))
		has("transactions in an index", d.Index != nil && slices.ContainsFunc(d.Index.States, func(s fragment.LogState) bool { return s.Txns != nil }))
	}
	return keys
}

// shardVersion returns the first byte of a batch that may be a shard's, or 0. No entry of the recorded logs
// begins with 128 or 129.
func shardVersion(t *testing.T, batch fragment.Batch) byte {
	t.Helper()
	if batch.Count() != 1 || batch.Encrypted() || batch.Marker() {
		return 0
	}
	entries, err := batch.Entries()
	require.NoError(t, err)
	entry, _ := entries.Next()
	require.NoError(t, entries.Err())
	if len(entry.Data) == 0 {
		return 0
	}
	return entry.Data[0]
}

func hasKafka(s fragment.LogState) bool  { return s.Kafka != nil }
func hasStream(s fragment.LogState) bool { return s.Stream != nil }

func hasDeepPipeline(s fragment.LogState) bool {
	return slices.ContainsFunc(s.Producers, func(p fragment.ProducerState) bool { return p.DeepPipeline })
}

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
	store, err := drivers.Open(t.Context(), url, blobstore.Options{})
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
