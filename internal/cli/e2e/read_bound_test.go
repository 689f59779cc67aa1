package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/offline"
)

// stalledRead is a command whose first write to stdout waits.
type stalledRead struct {
	stall  func()
	lines  int
	last   []byte // the last write
	stderr bytes.Buffer
	code   chan int
}

func (r *stalledRead) Write(b []byte) (int, error) {
	r.stall()
	r.lines += bytes.Count(b, []byte("\n"))
	r.last = append(r.last[:0], b...)
	return len(b), nil
}

// startStalled returns once the command has stalled. It goes on when resume is closed.
func startStalled(w *clitest.World, args []string, resume <-chan struct{}) *stalledRead {
	stalled := make(chan struct{})
	r := &stalledRead{code: make(chan int, 1)}
	r.stall = sync.OnceFunc(func() {
		close(stalled)
		<-resume
	})
	go func() { r.code <- w.RunTo(args, r, &r.stderr) }()
	select {
	case <-stalled:
	case code := <-r.code:
		w.T.Fatalf("%v ended with %d: %s", args, code, &r.stderr)
	}
	return r
}

// exporterOfBucket returns an export that has found the end of a log, and has read nothing yet.
func exporterOfBucket(t *testing.T, url, name string) *export.Exporter {
	open := func(url string) *blobstore.Bucket {
		store, err := drivers.Open(t.Context(), url, blobstore.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, store.Close()) })
		return store
	}
	store := open(url)
	bucket, err := offline.Open(t.Context(), store, offline.Options{})
	require.NoError(t, err)
	log, err := bucket.Find(name)
	require.NoError(t, err)
	return export.New(export.Config{
		Identity: export.Identity{Cluster: bucket.Cluster(), Log: name, ID: log.ID},
		Source:   export.FromBucket(bucket, log, store, offline.Options{}), To: open("mem://"),
	})
}

func TestCleaningOvertakesReads(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--compact", "--compact-dirty-ratio", "0")
		const keys = 64 // their values are more than the buffers of a stream hold
		// A read of the bucket fetches a few fragments ahead, so each key gets its own.
		value := clitest.InputFile(t, strings.Repeat("x", 512<<10)+"\n")
		for key := range keys {
			w.OK("topic", "append", "t", "--key", fmt.Sprint(key), value)
		}

		codes := map[string]int{
			"topic read t": exit.Done, "topic read t --to 99 --where size>0": exit.Done, "read t --until 2999-01-01T00:00Z": exit.Done,
			"topic read t --to 64": exit.Conflict, "topic read t --until now --follow": exit.Conflict,
			"read t --to 65": exit.Conflict, "read t --until now": exit.Conflict,
		}
		resume := make(chan struct{})
		reads := make(map[string]*stalledRead)
		for command := range codes {
			reads[command] = startStalled(w, strings.Fields(command), resume)
		}
		for flags, code := range map[string]int{"": exit.Done, "--to 65": exit.Conflict, "--until now": exit.Conflict} {
			command := "read t " + flags + " --bucket"
			codes[command] = code
			reads[command] = startStalled(w.At(), append(strings.Fields(command), w.Bucket), resume)
		}
		exporter := exporterOfBucket(t, w.Bucket, "t")
		w.OK("topic", "append", "t", "--key", "63", clitest.InputFile(t, "moved\n"))
		require.Contains(t, w.OK("gc", "run", "--wait"), "removed 1 entry")
		close(resume)
		for command, r := range reads {
			require.Equal(t, codes[command], <-r.code, "%s: %s", command, &r.stderr)
			if codes[command] == exit.Done {
				require.Equal(t, keys, r.lines, command)
				require.True(t, bytes.HasSuffix(r.last, []byte("moved\n")), command)
			} else {
				require.Equal(t, keys-1, r.lines, command)
				require.Contains(t, r.stderr.String(), "has overtaken this read", command)
			}
		}
		require.NoError(t, exporter.Pass(t.Context()))
		require.EqualValues(t, keys, exporter.Report().Entries)
		require.EqualValues(t, keys+2, exporter.Report().Tail)

		const warning = "ends in the cleaned part"
		require.Contains(t, w.Said(clitest.TopicReadArgs("--from 62 --to 64 --strict=false")...), warning)
		for _, from := range []*clitest.World{w, w.Offline()} {
			require.Contains(t, from.Said("read", "t", "--from", "63", "--to", "65", "--strict=false"), warning)
			require.Empty(t, from.Said("read", "t", "--from", "63", "--to", "64"))
			require.Empty(t, from.Said("read", "t", "--from", "63", "--to", "66"))
		}
	})
}

func TestCleaningOvertakesAReadInSmallPages(t *testing.T) {
	clitest.OnTopic(t, "5", func(t *testing.T, w clitest.TopicWorld) {
		w.OK("topic", "set", "t", "--compact", "--compact-dirty-ratio", "0")
		w.OK("topic", "append", "t", "--key-separator", "=", clitest.KeyLinesFile(t, "%d=old", 0, 300))
		topic, err := topicio.Open(t.Context(), w.Node.Client(), "t")
		require.NoError(t, err)
		readers := make(map[*sortableOutput]*topicio.Reader)
		for _, where := range []string{"", "true"} {
			out := &sortableOutput{}
			readers[out], err = topicio.NewReader(t.Context(), topic, topicio.Query{Where: where, BufferBytes: 5000}, out)
			require.NoError(t, err)
		}
		w.OK("topic", "append", "t", "--key-separator", "=", clitest.KeyLinesFile(t, "%d=new", 200, 297))
		require.Contains(t, w.OK("gc", "run", "--keep-trash=false", "--wait"), "removed 97 entries")
		for out, r := range readers {
			require.NoError(t, r.Merge(t.Context()))
			require.Len(t, out.lines, 300)
			require.IsIncreasing(t, out.lines)
		}
	})
}

// An unset shell variable must not stand for "no bound".
func TestEmptyBoundsAreRefused(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "t")
		for command, flags := range map[string]string{
			"read t": "from to until limit where max-lag", "tail t": "to until lines", "topic read t": "from to until limit partition",
			"topic tail t": "from to until", "export t --to DIR": "from where", "topic export t --to DIR": "from where",
			"log trim t --yes": "before before-time", "log fork t u": "at", "topic fork t u": "at", "log hold t h": "from",
			"log set t": "retention-age retention-bytes tombstone-age", "append t": "if-tail", "group reset g": "to", "group reset g --to 0": "topic",
			"token create k --allow admin": "expires", "pg expire db": "keep keep-for",
			"pg restore db --to DIR": "target-time target-lsn target-name target-xid backup",
		} {
			for flag := range strings.FieldsSeq(flags) {
				args := strings.Fields(strings.Replace(command, "DIR", t.TempDir(), 1))
				said := w.Fails(exit.Usage, append(args, "--"+flag, "", "--timeout", "30s")...)
				require.Contains(t, said, flag, command)
				require.NotContains(t, said, "unknown flag", command)
			}
		}
		w.Fails(exit.Usage, "cursor", "set", "t", "c", "")
	})
}

// The records after the end that the bucket had at the start are more than a partition's buffer holds.
func TestCleaningMovesTheEndOfABucketTopic(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--partitions", "2", "--compact", "--compact-dirty-ratio", "0")
		w.OK("gc", "run", "--wait") // its checkpoint tells the bucket of the partitions
		const keys = 64
		value := clitest.InputFile(t, strings.Repeat("x", 64<<10)+"\n")
		appendKeys := func(from int) {
			for key := from; key < keys; key++ {
				w.OK("append", "t~0", "--key", fmt.Sprint(key), value)
			}
		}
		appendKeys(0)
		resume := make(chan struct{})
		r := startStalled(w.Offline(), clitest.TopicReadArgs("--strict"), resume)
		appendKeys(24)
		require.Contains(t, w.OK("gc", "run", "--wait"), "removed 40 entries")
		close(resume)
		require.Equal(t, exit.Done, <-r.code, "%s", &r.stderr)
		require.Equal(t, keys, r.lines)
	})
}

// The read has passed two replaced keys in the cleaned part when its buffer is full. The originals of the next records
// are not deleted yet, but they do not lead to the new values of those keys.
func TestBucketTopicStaysInTheCleanedPart(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--partitions", "2", "--compact", "--compact-dirty-ratio", "0")
		w.OK("gc", "run", "--wait") // its checkpoint tells the bucket of the partitions
		const keys = 64
		value := clitest.InputFile(t, strings.Repeat("x", 64<<10)+"\n")
		for key := range keys {
			w.OK("append", "t~0", "--key", fmt.Sprint(key), value)
		}
		resume := make(chan struct{})
		r := startStalled(w.Offline(), clitest.TopicReadArgs("--strict"), resume)
		store, err := drivers.Open(t.Context(), w.Bucket, blobstore.Options{})
		require.NoError(t, err)
		defer store.Close()
		var originals []string
		contents := make(map[string][]byte)
		for key, err := range store.List(t.Context(), fragment.ChainsPrefix(), "") {
			require.NoError(t, err)
			contents[key], _, err = store.ReadRange(t.Context(), key, 0, fragment.ObjectBytesMax)
			require.NoError(t, err)
			if len(contents[key]) > 64<<10 {
				originals = append(originals, key)
			}
		}
		require.Len(t, originals, keys)

		w.OK("append", "t~0", "--key", "8", value)
		w.OK("append", "t~0", "--key", "9", value)
		require.Contains(t, w.OK("gc", "run", "--wait"), "removed 2 entries")
		for _, key := range originals[12:] {
			_, _, err := store.ReadRange(t.Context(), key, 0, 1)
			require.ErrorIs(t, err, fs.ErrNotExist)
			require.NoError(t, store.Create(t.Context(), key, contents[key]))
		}
		close(resume)
		require.Equal(t, exit.Done, <-r.code, "%s", &r.stderr)
		require.Equal(t, keys, r.lines)
	})
}
