package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/readcmd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/offline"
)

// readersWorld is a server with a key store and a Kafka listener, and the directory of its backup.
type readersWorld struct {
	clitest.TopicWorld
	keyFlags []string
	backup   string
}

// fill gives each of some entries a fragment of its own, so that indexes and sums are worth reading.
func (w readersWorld) fill(log string, entries int) {
	for i := range entries {
		w.OK("append", log, clitest.InputFile(w.T, fmt.Sprintf("%s-%d\n", log, i)))
	}
}

func (w readersWorld) create(log string, entries int, flags ...string) {
	w.OK(append([]string{"log", "create", log}, flags...)...)
	w.fill(log, entries)
}

func (w readersWorld) transact(value string, commit kgo.TransactionEndTry) {
	p := w.Kafka(kgo.TransactionalID(value), kgo.TransactionTimeout(time.Hour))
	require.NoError(w.T, p.BeginTransaction())
	require.NoError(w.T, p.ProduceSync(w.T.Context(), kgo.StringRecord(value)).FirstErr())
	require.NoError(w.T, p.EndTransaction(w.T.Context(), commit))
}

// losePacks removes the backup's packs that have a text.
func (w readersWorld) losePacks(text string) {
	lost := 0
	require.NoError(w.T, filepath.WalkDir(filepath.Join(w.backup, "packs"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(data, []byte(text)) {
			return err
		}
		lost++
		return os.Remove(path)
	}))
	require.NotZero(w.T, lost)
}

// entriesRead returns the LSN and the data of each entry that wpd read gives.
func entriesRead(w *clitest.World, log string) (all []string) {
	for line := range strings.Lines(w.OK("read", log, "-o", "json")) {
		var e struct {
			LSN  int
			Data string
		}
		require.NoError(w.T, json.Unmarshal([]byte(line), &e))
		all = append(all, fmt.Sprint(e.LSN, " ", e.Data))
	}
	return all
}

// entriesExported is entriesRead for wpd export.
func entriesExported(w *clitest.World, log string) (all []string) {
	dir := w.T.TempDir()
	w.OK("export", log, "--to", dir)
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.parquet"))
	require.NoError(w.T, err)
	for _, file := range files {
		rows, err := parquet.ReadFile[struct {
			LSN  int    `parquet:"lsn"`
			Data string `parquet:"data,optional"`
		}](file)
		require.NoError(w.T, err)
		for _, row := range rows {
			all = append(all, fmt.Sprint(row.LSN, " ", row.Data))
		}
	}
	return all
}

// TestReadersWithoutANodeAgree compares each of them with a node, for each kind of log.
func TestReadersWithoutANodeAgree(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		write   func(w readersWorld) // the log t
		damage  func(w readersWorld) // the backup; may be nil
		entries int
	}{
		"plain": {entries: 70, write: func(w readersWorld) { w.create("t", 70) }},
		"compacted": {entries: 24, write: func(w readersWorld) {
			w.create("t", 12)
			w.OK("gc", "run", "--wait")
			w.fill("t", 12)
		}},
		"trimmed": {entries: 8, write: func(w readersWorld) {
			w.create("t", 12)
			w.OK("log", "trim", "t", "--before", "5", "--yes")
			w.OK("gc", "run", "--keep-trash=false", "--wait")
		}},
		"fork": {entries: 18, write: func(w readersWorld) {
			w.create("source", 12)
			w.OK("log", "fork", "source", "t", "--at", "7")
			w.fill("t", 12)
			w.OK("log", "delete", "source", "--yes")
		}},
		"encrypted": {entries: 12, write: func(w readersWorld) { w.create("t", 12, "--encrypt") }},
		"transactions": {entries: 13, write: func(w readersWorld) {
			w.OK("topic", "create", "t")
			w.transact("committed", kgo.TryCommit)
			w.transact("aborted", kgo.TryAbort)
			w.fill("t", 12)
		}},
		"transactions in a fork": {entries: 13, write: func(w readersWorld) {
			w.OK("topic", "create", "t")
			w.transact("committed", kgo.TryCommit)
			w.transact("aborted", kgo.TryAbort)
			w.OK("topic", "fork", "t", "between")
			w.OK("topic", "delete", "t", "--yes")
			w.OK("topic", "fork", "between", "t")
			w.fill("t", 12)
		}},
		"cleaned by key": {entries: 3, write: func(w readersWorld) {
			w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0")
			for i, key := range strings.Fields("a b a b a") {
				w.OK("topic", "append", "t", "--key", key, clitest.InputFile(w.T, fmt.Sprintln("value", i)))
			}
			require.Contains(w.T, w.OK("gc", "run", "--keep-trash=false", "--wait"), "removed 3 entries")
			w.OK("topic", "append", "t", "--key", "a", clitest.InputFile(w.T, "later\n"))
		}},
		"spare copy": {entries: 12, damage: func(w readersWorld) { w.losePacks("t-11") }, write: func(w readersWorld) {
			w.create("t", 12)
			w.OK("backup", "--to", w.backup, "--keep", "30d") // it keeps the fragments
			w.OK("gc", "run", "--keep-trash=false", "--wait")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base, home := clitest.OnRealTime(t), t.TempDir()
			keys := node.EncryptionConfig{KeyStore: connect.FileURL(filepath.Join(home, "keys")), MasterKeyFile: filepath.Join(home, "master.key")}
			base.OK("key", "generate", keys.MasterKeyFile)
			w := readersWorld{
				TopicWorld: clitest.TopicWorld{World: base.Serve(node.Config{Encryption: keys, Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})},
				keyFlags:   []string{"--key-store", keys.KeyStore, "--master-key-file", keys.MasterKeyFile},
				backup:     filepath.Join(home, "backup"),
			}
			c.write(w)
			want := entriesRead(w.World, "t")
			require.Len(t, want, c.entries)
			requireSame := func(bucket string) {
				alone := base.At(append([]string{"--bucket", bucket}, w.keyFlags...)...)
				require.Equal(t, want, entriesRead(alone, "t"), "read of %s", bucket)
				require.Equal(t, want, entriesExported(alone, "t"), "export of %s", bucket)
			}
			requireSame(w.Bucket)

			w.OK("backup", "--to", w.backup, "--keep", "30d")
			if c.damage != nil {
				c.damage(w)
			}
			requireSame(connect.FileURL(w.backup))
			w.OK(append([]string{"restore", "t", "--from", w.backup, "--as", "restored"}, w.keyFlags...)...)
			require.Equal(t, want, entriesRead(w.World, "restored"), "restore")
		})
	}
}

// countedStore counts the requests to a bucket.
type countedStore struct {
	*blobstore.Bucket
	requests atomic.Int64
}

func (s *countedStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	s.requests.Add(1)
	return s.Bucket.ReadRange(ctx, key, offset, length)
}

func (s *countedStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	s.requests.Add(1)
	return s.Bucket.List(ctx, prefix, after)
}

func TestReadOfABucketRequestsLittleMoreThanItPrints(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, server *clitest.World) {
		w := readersWorld{TopicWorld: clitest.TopicWorld{World: server}}
		w.HoldJobs()
		w.create("busy", 50)
		w.create("quiet", 1)
		w.fill("busy", 50)
		time.Sleep(time.Second)
		since := time.Now()
		w.OK("append", "busy", clitest.InputFile(t, "last\n"))
		require.NoError(t, w.Node.Close()) // it seals the chain
		bucket, err := drivers.Open(t.Context(), w.Bucket, blobstore.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, bucket.Close()) })

		for log, c := range map[string]struct {
			from cmdline.Place
			want string
		}{
			"quiet": {want: "quiet-0\n"},
			"busy":  {from: cmdline.Place{Kind: cmdline.PlaceTime, Time: since}, want: "last\n"},
		} {
			store := &countedStore{Bucket: bucket}
			b, err := offline.Open(t.Context(), store, offline.Options{})
			require.NoError(t, err)
			l, err := b.Find(log)
			require.NoError(t, err)
			var out bytes.Buffer
			o := &readcmd.RunOptions{From: c.from, Format: "lines", Streams: output.Streams{Out: &out, Err: t.Output()}}
			require.NoError(t, readcmd.ReadFromBucket(t.Context(), b, l, o))
			require.Equal(t, c.want, out.String())
			require.Less(t, store.requests.Load(), int64(50), log)
		}
	})
}
