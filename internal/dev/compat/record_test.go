package compat_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// century is a limit that is stored, but that no run of the tests reaches.
const century = 100 * 365 * 24 * time.Hour

// The nodes store their paths and addresses. Later runs must find nothing there.
const here, host = "/proc/self/cwd/", "127.200.200.200"

// TestRecordData writes stored.zip with three nodes. testdata/README.md describes the result.
func TestRecordData(t *testing.T) {
	if *record == "" {
		t.Skip("only for testdata/record")
	}
	t.Chdir(t.TempDir())
	data := compat.Data{Bucket: "file://" + here + "bucket", DataDir: here + "node1", Peers: []string{here + "node2", here + "node3"},
		KeyStore: "file://" + here + "keys", MasterKey: here + "master.key"}
	run(t, current(t), nil, "key", "generate", "first.key")
	run(t, current(t), nil, "key", "generate", "second.key")
	require.NoError(t, os.Rename("first.key", "master.key"))
	r := recorder{t: t, logs: map[string]*compat.Log{}}
	start := func() {
		r.server = serveAt(t, host, data, "--bootstrap-expect=3", "--cut-fragments=32", "--upload-interval=10m", "--kafka-listeners=external="+host+":0")
		r.wpd(t, "cluster", "wait")
		r.client = r.dial(t)
	}

	// What the first start writes is compacted, and known to checkpoints.
	start()
	r.create("orders", wpd.LogConfig{RetentionAge: century, RetentionBytes: 1 << 40})
	r.create("trimmed", wpd.LogConfig{Zone: "b"})
	r.create("dedicated", wpd.LogConfig{Dedicated: true, Zone: "c"})
	r.create("exclusive", wpd.LogConfig{Zone: "a"})
	r.create("journal", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	for _, name := range []string{"empty", "deleted", "reused"} {
		r.create(name, wpd.LogConfig{})
	}
	r.create("secret", wpd.LogConfig{Encrypt: true})
	r.create("secret-journal", wpd.LogConfig{Encrypt: true, Durability: wpd.DurabilityJournal})
	r.create("erased", wpd.LogConfig{Encrypt: true})
	r.create("secret-deleted", wpd.LogConfig{Encrypt: true})
	r.create("term", wpd.LogConfig{})
	r.logs["term"].Term = 7
	r.createTerm64()
	r.createTopics()
	r.createStream("events", "Stream-Expires-At: 2200-01-01T00:00:00Z")
	r.configure("events", func(c *wpd.LogConfig) { c.Durability = wpd.DurabilityJournal })
	r.createStream("closed", fmt.Sprintf("Stream-TTL: %d", century/time.Second))
	r.post("closed")
	r.request(t, http.StatusNoContent, "POST /v1/stream/closed", "Stream-Closed: true")
	r.logs["closed"].Stream.Headers["Stream-Closed"] = "true"
	r.append("deleted", 2, "")
	r.append("reused", 1, "")
	r.appendToAll(4)
	r.fork("deleted", "fork-of-deleted", 5)
	r.remove("deleted")
	r.append("secret-deleted", 2, "")
	r.fork("secret-deleted", "secret-fork", 5)
	r.remove("secret-deleted")
	r.append("erased", 1, "")
	r.wpd(t, "log", "delete", "erased", "--erase", "--yes")
	delete(r.logs, "erased")
	r.commitOffset("billing", "codecs", 2)
	r.remove("reused")
	const first = 6 // within a batch
	require.NoError(t, r.log("trimmed").Trim(t.Context(), first))
	r.logs["trimmed"].First, r.logs["trimmed"].Entries = first, r.logs["trimmed"].Entries[first-1:]
	r.hold("orders", "audit", 2)
	r.commit("orders", "billing", 4)
	r.commit("dedicated", "holding", 3)
	held, err := r.log("dedicated").HoldCursor(t.Context(), "holding", true)
	require.NoError(t, err)
	held.Lag = 0
	r.logs["dedicated"].Cursors, r.logs["dedicated"].Holds = []wpd.Cursor{held}, r.info("dedicated").Holds
	r.token("certificate", wpd.TokenConfig{Allow: []string{"metrics"}, ClientCertificate: true})
	r.token("reader", wpd.TokenConfig{Allow: []string{"read:orders"}})
	r.wpd(t, "export", "events", "--to=export", "--json-columns")
	r.fillTables()
	r.beginTransactions()
	r.wpd(t, "topic", "export", "payments", "--to=topic-export")
	r.wpd(t, "gc", "run", "--wait", "--keep-trash=false")
	r.createToDamage("damaged", wpd.LogConfig{})
	r.append("journal", 2, "commits") // the second start takes these from the journals
	r.append("secret-journal", 2, "commits")
	r.stop()
	run(t, current(t), nil, append([]string{"key", "rotate", "--new-master-key-file=second.key", "--yes"}, keyFlags(data)...)...)
	require.NoError(t, os.Rename("second.key", "master.key"))

	// What the second start changes is in fragments. What follows the fork of a topic is in no checkpoint.
	start()
	r.create("reused", wpd.LogConfig{})
	r.append("reused", 1, "")
	r.configure("orders", func(c *wpd.LogConfig) { c.EntryBytesMax = 2 << 20 })
	r.appendToAll(22) // more than 64 fragments, so that the chain has a summary
	r.wpd(t, "key", "generate", "third.key")
	r.wpd(t, append([]string{"key", "rotate", "--new-master-key-file=third.key", "--new-data-keys"}, keyFlags(data)...)...)
	require.NoError(t, os.Rename("third.key", "master.key"))
	r.append("secret", 1, "doctor")
	r.forkTable()
	r.fork("orders", "fork", 8)
	r.append("fork", 1, "")
	r.append("secret-fork", 1, "")
	r.configure("dedicated", func(c *wpd.LogConfig) { c.ContentType = "text/plain" })
	r.finishTopics()
	r.joinIncremental()
	r.addLevel6()
	r.addLevel7()
	r.growTrashedTopic()
	r.acceptLoss("damaged")
	r.finishTransactions()
	r.hold("trimmed", "late", 8)
	r.token("revoked", wpd.TokenConfig{Allow: []string{"admin"}})
	require.NoError(t, r.client.RevokeToken(t.Context(), "revoked"))
	r.tokens[len(r.tokens)-1].State = wpd.TokenRevoked
	r.token("shop", wpd.TokenConfig{Allow: []string{"create,append:shop/*", "read:orders"}, Lifetime: century, AppendBytesPerSec: 1 << 20, LogsMax: 5})
	r.wpd(t, "backup", "--to", "file://"+here+"backup", "--keep", century.String())
	r.append("orders", 1, "")
	r.wpd(t, "backup", "--to", "file://"+here+"backup")
	r.saveLogs("backup.json")
	r.wpd(t, "cluster", "snapshot", "save", "metadata.snap")

	// Neither the backup nor the snapshot knows of these.
	r.append("orders", 1, "importer")
	r.commit("orders", "billing", 10)
	r.appendToJournals()
	r.post("events")
	require.Contains(t, r.wpd(t, "transaction", "list", "--open"), transactionalID)
	r.stop()

	r.saveAcknowledged()
	r.save("level.json", fsm.FeatureLevel)
	recordArchive(t, "stored.zip")
}

// recordArchive packs the working directory.
func recordArchive(t *testing.T, name string) {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	require.NoError(t, w.AddFS(os.DirFS(".")))
	require.NoError(t, w.Close())
	require.NoError(t, os.WriteFile(filepath.Join(*record, name), b.Bytes(), 0o644))
}

// recorder changes a cluster, and notes what it acknowledged.
type recorder struct {
	server
	t      *testing.T
	client *wpd.Client
	logs   map[string]*compat.Log
	tokens []compat.Token
	trash  []compat.Trashed

	acknowledged compat.Kafka
}

func (r *recorder) log(name string) *wpd.Log {
	log, err := r.client.Log(r.t.Context(), name)
	require.NoError(r.t, err)
	return log
}

func (r *recorder) info(name string) wpd.LogInfo {
	info, err := r.log(name).Info(r.t.Context())
	require.NoError(r.t, err)
	return info
}

// note adds a new log, with the defaults that the cluster filled in.
func (r *recorder) note(name string) *compat.Log {
	info := r.info(name)
	r.logs[name] = &compat.Log{Name: name, ID: info.ID, Config: info.Config, First: 1, Producers: map[string]uint64{}}
	return r.logs[name]
}

func (r *recorder) create(name string, config wpd.LogConfig) {
	_, err := r.client.Create(r.t.Context(), name, config)
	require.NoError(r.t, err)
	r.note(name)
}

func (r *recorder) configure(name string, change func(*wpd.LogConfig)) {
	require.NoError(r.t, r.log(name).Configure(r.t.Context(), change))
	change(&r.logs[name].Config)
}

func (r *recorder) remove(name string) {
	require.NoError(r.t, r.client.Delete(r.t.Context(), name))
	delete(r.logs, name)
}

func (r *recorder) fork(source, name string, at wpd.LSN) {
	_, err := r.log(source).Fork(r.t.Context(), name, wpd.ForkOptions{At: at})
	require.NoError(r.t, err)
	l := r.note(name)
	l.ForkOf, l.ForkAt, l.Entries = source, at, slices.Clone(r.logs[source].Entries[:at-1])
}

func (r *recorder) hold(log, name string, from wpd.LSN) {
	hold, err := r.log(log).Hold(r.t.Context(), name, from)
	require.NoError(r.t, err)
	r.logs[log].Holds = append(r.logs[log].Holds, hold)
}

// commit moves the only cursor of a log.
func (r *recorder) commit(log, name string, next wpd.LSN) {
	r.logs[log].Cursors = []wpd.Cursor{commitCursor(r.t, r.log(log), name, next)}
}

func (r *recorder) token(name string, config wpd.TokenConfig) {
	token, secret, err := r.client.CreateToken(r.t.Context(), name, config)
	require.NoError(r.t, err)
	r.tokens = append(r.tokens, compat.Token{Token: token, Secret: secret, Password: config.Password})
}

func (r *recorder) createStream(name, expiry string) {
	r.request(r.t, http.StatusCreated, "PUT /v1/stream/"+name, jsonType, expiry)
	key, value, _ := strings.Cut(expiry, ": ")
	r.note(name).Stream = &compat.Stream{Headers: map[string]string{"Content-Type": "application/json", key: value}}
}

func (r *recorder) post(name string) { postEntry(r.t, r.server, r.log(name), r.logs[name]) }

func (r *recorder) appendToAll(batches int) {
	r.append("orders", batches, "importer")
	r.append("orders", batches, "importer", wpd.Compress(wpd.CodecS2))
	r.append("orders", batches, "", wpd.Compress(wpd.CodecZstd))
	r.append("trimmed", 4, "")
	r.append("exclusive", 2, "", wpd.Exclusive())
	r.append("dedicated", 4, "clicks", wpd.Compress(wpd.CodecZstd))
	r.append("journal", 2, "commits")
	r.append("secret", 2, "doctor")
	r.append("secret", 2, "", wpd.Compress(wpd.CodecZstd))
	r.append("secret-journal", 2, "commits")
	r.appendAtTerm("term")
	r.appendAtTerm("term64")
	r.post("events")
	r.post("events")
	r.produceToAll()
}

// createTerm64 creates a log whose writers have a term above 32 bits. The bucket gets it with the log's next chain.
func (r *recorder) createTerm64() {
	r.create("term64", wpd.LogConfig{})
	r.logs["term64"].Term = 1<<40 + 7
}

func (r *recorder) appendAtTerm(name string) {
	r.append(name, 1, "", wpd.ExclusiveAt64(r.logs[name].Term))
}

// append appends batches of three entries.
func (r *recorder) append(name string, batches int, producer string, options ...wpd.WriterOption) {
	l := r.logs[name]
	w, err := r.log(name).Writer(r.t.Context(), append(options, wpd.ProducerID(producer))...)
	require.NoError(r.t, err)
	for range batches {
		text := []byte(strings.Repeat(fmt.Sprintf("%s %d ", name, len(l.Entries)), 50))
		entries := []wpd.Entry{
			{Data: text, Headers: []wpd.Header{{Key: "type", Value: []byte("text")}, {Key: "type", Value: []byte{0xff}}}},
			{Data: []byte{0, 0xff, byte(len(l.Entries))}},
			{},
		}
		ack, err := w.AppendBatch(r.t.Context(), entries)
		require.NoError(r.t, err)
		for i, e := range entries {
			e.LSN, e.Time = ack.From+wpd.LSN(i), ack.Time.UTC()
			l.Entries = append(l.Entries, e)
		}
		if producer != "" {
			l.Producers[producer] += uint64(len(entries))
		}
	}
	require.NoError(r.t, w.Close())
}

// addLevel6 uses what a cluster and a stateless node both store from feature level 6 on.
func (r *recorder) addLevel6() {
	r.saveSnapshots()
	r.appendValue()
	r.deleteProducer()
	r.fillTrash()
	r.importFromSource()
	r.addLogins()
	r.setTopicDefaults()
}

// addLevel7 uses what a cluster and a stateless node both store from feature level 7 on.
func (r *recorder) addLevel7() {
	r.appendConditional()
	r.pipelineDeeply()
	r.pinSnapshot()
	r.interleaveValue()
	r.commitInTrash()
}

// pipelineDeeply has more than 64 batches of a named producer in flight.
func (r *recorder) pipelineDeeply() {
	const name, batches = "deep", 300
	r.create(name, wpd.LogConfig{})
	w, err := r.log(name).Writer(r.t.Context(), wpd.ProducerID("pipeline"))
	require.NoError(r.t, err)
	for i := range batches {
		w.AppendBatchAsync(r.t.Context(), []wpd.Entry{{Data: fmt.Append(nil, i)}})
	}
	require.NoError(r.t, w.Close())
	l := r.logs[name]
	l.Entries = readAll(r.t, r.log(name))
	l.Producers["pipeline"] = batches
	require.Len(r.t, l.Entries, batches)
}

// deleteProducer leaves one of two named producers, in a log that lets them expire.
func (r *recorder) deleteProducer() {
	const name = "producers"
	r.create(name, wpd.LogConfig{ProducerExpiry: century})
	r.append(name, 1, "kept")
	r.append(name, 1, "deleted")
	require.NoError(r.t, r.log(name).DeleteProducer(r.t.Context(), "deleted"))
	delete(r.logs[name].Producers, "deleted")
}

func (r *recorder) saveAcknowledged() {
	r.saveLogs("logs.json")
	slices.SortFunc(r.tokens, func(a, b compat.Token) int { return strings.Compare(a.Name, b.Name) })
	r.save("tokens.json", r.tokens)
	r.save("kafka.json", r.acknowledged)
	r.save("trash.json", r.trash)
}

func (r *recorder) saveLogs(file string) {
	r.save(file, slices.SortedFunc(maps.Values(r.logs), func(a, b *compat.Log) int { return strings.Compare(a.Name, b.Name) }))
}

func (r *recorder) save(file string, v any) {
	b, err := json.Marshal(v)
	require.NoError(r.t, err)
	require.NoError(r.t, os.WriteFile(file, b, 0o644))
}
