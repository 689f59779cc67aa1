package compat_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/node"
)

// TestRecordStateless writes stateless.zip. testdata/README.md describes the result.
func TestRecordStateless(t *testing.T) {
	if *record == "" {
		t.Skip("only for testdata/record")
	}
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("bucket", 0o750))
	data := compat.Data{Bucket: "file://" + here + "bucket", DataDir: here + "node", Stateless: true,
		KeyStore: "file://" + here + "keys", MasterKey: here + "master.key"}
	run(t, current(t), nil, "key", "generate", "master.key")
	r := recorder{t: t, logs: map[string]*compat.Log{}}
	start := func() {
		r.server = serveAt(t, host, data, "--upload-interval=10m")
		r.client = r.dial(t)
	}
	convert := func(to string) {
		run(t, current(t), nil, "cluster", "convert", "--bucket", data.Bucket, "--data-dir", data.DataDir, "--to", to)
		data.Stateless = to == "stateless"
	}

	start()
	r.create("restarted", wpd.LogConfig{})
	r.create("recovered", wpd.LogConfig{})
	r.create("exclusive", wpd.LogConfig{})
	r.append("restarted", 1, "importer")
	r.append("exclusive", 1, "", wpd.Exclusive())
	r.createTerm64()
	r.appendAtTerm("term64")
	r.takeOverFromBusy(start)
	r.stop()

	convert("data-dir")
	start()
	r.append("restarted", 1, "importer")
	r.stop()
	convert("stateless")
	require.NoError(t, os.RemoveAll("node"))

	start()
	r.append("restarted", 1, "importer")
	r.append("recovered", 1, "")
	recovered := r.logs["recovered"]
	origin, err := r.log("recovered").CheckOrigin(t.Context(), "", 0)
	require.NoError(t, err)
	recovered.Origin = &compat.Origin{Text: origin, End: end(recovered)}
	r.addLevel6()
	r.addLevel7()
	r.growTrashedTopic()
	r.createToDamage("damaged", wpd.LogConfig{})
	r.createToDamage("damaged-table", wpd.LogConfig{Compaction: eagerCleaning()})
	r.addCrowd()
	r.stop()
	run(t, current(t), nil, "cluster", "recover", "--bucket", data.Bucket, "--stateless", "--yes")

	// What was written so far is compacted, and known to checkpoints.
	data.JournalBuckets = []string{"file://" + here + "zone-a", "file://" + here + "zone-b", "file://" + here + "zone-c"}
	start()
	for _, token := range r.tokens {
		require.NoError(t, r.client.ResumeToken(t.Context(), token.Name))
	}
	r.append("restarted", 1, "importer")
	r.append("exclusive", 1, "", wpd.Exclusive())
	r.append("recovered", 1, "")
	r.create("journal", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	r.create("secret-journal", wpd.LogConfig{Encrypt: true, Durability: wpd.DurabilityJournal})
	r.appendToJournals()
	r.acceptLoss("damaged")
	r.acceptLoss("damaged-table")
	r.wpd(t, "gc", "run", "--wait", "--keep-trash")
	r.append("damaged-table", 1, "") // its second base names the first
	r.wpd(t, "gc", "run", "--wait", "--keep-trash")
	r.append("crowd", 1, "")
	r.appendToJournals() // the next start takes these from the journals
	r.stop()

	r.commitInParts(data)

	// These changes are only in records, and on an open chain.
	start()
	r.create("late", wpd.LogConfig{})
	r.append("late", 1, "")
	r.appendAtTerm("term64")
	r.append("restarted", 1, "importer")
	r.token("late", wpd.TokenConfig{Allow: []string{"read:late"}})
	r.appendToJournals()
	r.stop()

	r.saveAcknowledged()
	recordArchive(t, "stateless.zip")
}

// appendToJournals leaves the last entries of two logs only in the journals.
func (r *recorder) appendToJournals() {
	for _, producer := range []string{"commits", ""} { // opening a named producer uploads what came before
		r.append("journal", 2, producer)
		r.append("secret-journal", 2, producer)
	}
}

// takeOverFromBusy starts instances beside one that changes its metadata, until a start has had to leave a stop request.
func (r *recorder) takeOverFromBusy(start func()) {
	for tries := 0; len(glob(r.t, "bucket", "takeovers/*")) == 0; tries++ {
		require.Less(r.t, tries, 20, "no start has lost the race for a key")
		old, log := r.server, r.log("restarted")
		ctx, cancel := context.WithCancel(r.t.Context())
		var busy sync.WaitGroup
		busy.Go(func() {
			for err := error(nil); err == nil; { // the takeover ends it
				_, err = log.Hold(ctx, "busy", 1)
				if err == nil {
					err = log.Release(ctx, "busy")
				}
			}
		})
		start()
		cancel()
		busy.Wait()
		old.stop()
	}
	r.hold("restarted", "busy", 1)
}

// addCrowd gives a log so many named producers that an index with their states is stored in parts.
func (r *recorder) addCrowd() {
	r.create("crowd", wpd.LogConfig{})
	log, l := r.log("crowd"), r.logs["crowd"]
	var all sync.WaitGroup
	for i := range 300 {
		name := fmt.Sprint(strings.Repeat("producer ", 27), i)
		l.Producers[name] = 1
		all.Go(func() {
			w, err := log.Writer(r.t.Context(), wpd.ProducerID(name))
			if !assert.NoError(r.t, err) {
				return
			}
			_, err = w.AppendBatch(r.t.Context(), []wpd.Entry{{Data: []byte("one of many")}})
			assert.NoError(r.t, err)
			assert.NoError(r.t, w.Close())
		})
	}
	all.Wait()
	l.Entries = readAll(r.t, log) // their order is not known
	require.Len(r.t, l.Entries, len(l.Producers))
}

// commitInParts commits a cursor at an embedded instance that splits even a small entry of a shard.
// Otherwise that takes an entry of 4 MiB.
func (r *recorder) commitInParts(data compat.Data) {
	defer func(bytes int) { shardlog.PartBytes = bytes }(shardlog.PartBytes)
	shardlog.PartBytes = 16
	withoutKeys := node.EncryptionConfig{AllowMissingKeys: true}
	n, err := node.Open(r.t.Context(), node.Config{Bucket: data.Bucket, JournalBuckets: data.JournalBuckets, Stateless: true, MinFree: -1, Encryption: withoutKeys})
	require.NoError(r.t, err)
	r.client = n.Client()
	r.commit("restarted", "stored-in-parts", 2)
	require.NoError(r.t, n.Close())
}
