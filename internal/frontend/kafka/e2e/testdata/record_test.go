package e2e

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/entries/records/recordtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// recorder is one node whose data goes into the archive.
type recorder struct {
	*world
	keys *blobtest.Mem
}

func startRecorder(t *testing.T, level uint64, change func(*node.Config)) recorder {
	keys := blobtest.NewMem()
	c := kafkatest.Start(t, 1, func(c *node.Config) {
		c.Cluster.FoundingLevel = level
		c.Encryption = node.EncryptionConfig{Store: blobstore.New(keys, blobstore.Options{}), MasterKey: []byte("the master key of a test cluster")}
		if change != nil {
			change(c)
		}
	})
	return recorder{&world{t, c}, keys}
}

// save stops the node, and adds its data to files.
func (r recorder) save(files fstest.MapFS, name string) {
	r.Stop(r.Up()...)
	require.Less(r, time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)), time.Hour)
	for folder, store := range map[string]*blobtest.Mem{"bucket": r.bucket(), "keys": r.keys} {
		for _, key := range store.Keys("") {
			body, _ := store.Object(key)
			files[path.Join(name, folder, key)] = &fstest.MapFile{Data: body, Mode: 0o644}
		}
	}
	dir := os.DirFS(r.Node(0).Dir)
	r.ok(fs.WalkDir(dir, ".", func(file string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[path.Join(name, "node", file)] = &fstest.MapFile{Data: must(fs.ReadFile(dir, file)), Mode: 0o644}
		}
		return err
	}))
}

func TestRecord(t *testing.T) {
	files := fstest.MapFS{}
	record := func(name string, level uint64, change func(*node.Config), history func(recorder, *kafkatest.Conn)) {
		bubble.Test(t, func(t *testing.T) {
			r := startRecorder(t, level, change)
			history(r, r.Conn(0))
			r.save(files, name)
		})
	}
	record("batches", 4, nil, func(r recorder, conn *kafkatest.Conn) {
		for name, encrypt := range map[string]string{"plain": "false", "encrypted": "true"} {
			r.CreateTopic(name, 1, "wpd.encrypt", encrypt)
			b := recordtest.Batch(3, append(numbered(1200-7), recordtest.Awkward()...)...)
			b.ProducerID, b.ProducerEpoch, b.FirstSequence = 7, 0, 0
			must(conn.Produce(name, 0, recordtest.Seal(b)))
		}
	})
	record("sizes", 4, nil, func(r recorder, conn *kafkatest.Conn) {
		r.CreateTopic("t", 2)
		for p := range int32(2) {
			produce(r.T, conn, p, batchOf("a", "b", "c"))
			produce(r.T, conn, p, batchOf(strings.Repeat("x", 100_000), "d"))
		}
	})
	record("codecs", 4, nil, func(r recorder, conn *kafkatest.Conn) {
		r.CreateTopic("t", 1)
		for codec := range int16(5) {
			var values []string
			for i := range 300 {
				values = append(values, fmt.Sprint(codec, i*i*7919))
			}
			produce(r.T, conn, 0, recordtest.Encode(codec, recordtest.Values(values...)...))
		}
	})
	record("uncleaned", 4, nil, func(r recorder, conn *kafkatest.Conn) {
		r.CreateTopic("t", 1)
		r.ok(replaceSettings(conn, cleanerSettings))
	})
	record("group", 4, nil, func(r recorder, _ *kafkatest.Conn) {
		r.CreateTopic("t", 2)
		m := r.member("g")
		r.settle(m)
		m.commitAndFetch(7)
	})
	record("unbounded", 4, nil, func(r recorder, conn *kafkatest.Conn) {
		r.CreateTopic("t", 1)
		for i := range int64(60) {
			produce(r.T, conn, 0, timed(i))
		}
	})
	record("loss", 4, nil, func(r recorder, conn *kafkatest.Conn) {
		r.CreateTopic("t", 1)
		var keys []string
		for i := range 3 {
			time.Sleep(time.Until(time.Date(2000, 1, 1, 0, 0, 10+i, 0, time.UTC)))
			produce(r.T, conn, 0, timed(time.Now().UnixMilli()))
			keys = append(keys, slices.Max(r.bucket().Keys("chains/")))
		}
		r.Stop(0)
		require.True(r, r.bucket().Lose(keys[1]))
	})
	for seed := range uint64(2) {
		record(fmt.Sprint("random", seed), 4, func(c *node.Config) { c.Log.CutFragments = 3 }, func(r recorder, _ *kafkatest.Conn) {
			m := &searchModel{Cluster: r.Cluster, t: r.T, r: rand.New(rand.NewPCG(seed, 1)), names: []string{"t"}}
			m.CreateTopic("t", 1, "wpd.encrypt", fmt.Sprint(seed == 1))
			m.produce("t")
			for range 25 {
				m.step()
			}
		})
	}
	record("missed-commit", 6, nil, func(r recorder, _ *kafkatest.Conn) {
		r.CreateTopic("t", 2)
		forgotten, aborted, remembered := r.producer("x", 1), r.producer("y", 1), r.producer("z", 1)
		r.ok(forgotten.write(1), aborted.send(0, "aborted"), remembered.send(0, "remembered"))
		r.deleteTopicWithRetries()
		r.ok(forgotten.end(true), aborted.end(false), remembered.end(true))
		next := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: "x", ProducerID: forgotten.ID, ProducerEpoch: forgotten.Epoch, Group: "g"}
		must(ask(r.world, next, func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode }))
		r.ok(forgotten.end(false))
	})
	bubble.Test(t, func(t *testing.T) {
		from, to := startRecorder(t, 8, nil), startRecorder(t, 6, nil)
		w := &mirrorWorld{t, mirrorSideOf(t, from.Cluster), mirrorSideOf(t, to.Cluster)}
		w.archive("longer", "86400000", "-1")
		w.archive("unlimited", "-1", "-1")
		w.archive("same", "86400000", "86400000")
		from.save(files, "mirror-source")
		to.save(files, "mirror-copy")
	})

	out := must(os.Create("histories.zip"))
	archive := zip.NewWriter(out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		must(must(archive.Create(name)).Write(files[name].Data))
	}
	require.NoError(t, archive.Close())
	require.NoError(t, out.Close())
}
