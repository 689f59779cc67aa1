package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/trash"
)

// afterEachRestore runs a script with each way to bring a log back. bringBack deletes the log first.
func afterEachRestore(t *testing.T, script func(w *restoreWorld, bringBack func(name, as string))) {
	for _, from := range []string{"trash", "backup"} {
		t.Run(from, func(t *testing.T) {
			inRestoreWorld(t, 3, func(w *restoreWorld) {
				script(w, func(name, as string) {
					w.backUp(0)
					require.NoError(w, w.admin.DeleteTopic(w.Context(), name, 0))
					if from == "trash" {
						require.Empty(w, value(w.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: name, As: as})).Warnings)
					} else {
						require.NotContains(w, fmt.Sprint(w.restore(restore.Config{Name: name, As: as, Keys: w.keys()}).Notes), "not restored")
					}
					value(w.Client().Service().RunGC(w.Context(), logservice.EmptyingCycle)) // nothing of the old log is needed for its state
				})
			}, testcluster.WithEncryption())
		})
	}
}

// appendAs appends entries one by one, and returns what the producer had stored before.
func (w *restoreWorld) appendAs(l *wpd.Log, producer string, entries int, opts ...wpd.WriterOption) uint64 {
	writer := value(l.Writer(w.Context(), append(opts, wpd.ProducerID(producer))...))
	for range entries {
		value(writer.Append(w.Context(), []byte(producer)))
	}
	require.NoError(w, writer.Close())
	return writer.Stored()
}

func TestRestoredLogKeepsProducersAndTerm(t *testing.T) {
	t.Parallel()
	afterEachRestore(t, func(w *restoreWorld, bringBack func(name, as string)) {
		for name, config := range map[string]wpd.LogConfig{"plain": {}, "secret": {Encrypt: true, Durability: wpd.DurabilityJournal}} {
			l := w.create(name, config)
			w.appendAs(l, "a", 3)
			w.appendAs(l, "b", 2, wpd.ExclusiveAt(5))
			bringBack(name, name)
			bringBack(name, name+"2") // although it was not written in between
			l = w.log(name + "2")
			var producers []string
			for p, err := range l.Producers(w.Context()) {
				require.NoError(w, err)
				producers = append(producers, fmt.Sprint(p.Name, " ", p.Last, " ", p.LastLSN))
			}
			require.Equal(w, []string{"a 3 3", "b 2 5"}, producers)
			require.ErrorAs(w, errorOf(l.Writer(w.Context())), new(*wpd.FencedError))
			require.ErrorAs(w, errorOf(l.Writer(w.Context(), wpd.ExclusiveAt(4))), new(*wpd.FencedError))
			require.EqualValues(w, 2, w.appendAs(l, "b", 1, wpd.ExclusiveAt(5)))

			require.NoError(w, l.ReleaseExclusive(w.Context()))
			bringBack(name+"2", name+"3")
			l = w.log(name + "3")
			require.EqualValues(w, 3, w.appendAs(l, "b", 1))
			require.ErrorAs(w, errorOf(l.Writer(w.Context(), wpd.ExclusiveAt(4))), new(*wpd.FencedError))
		}
	})
}

func TestRestoredLogKeepsTermOf64Bits(t *testing.T) {
	const term uint64 = 1<<60 + 3
	afterEachRestore(t, func(w *restoreWorld, bringBack func(name, as string)) {
		w.appendAs(w.create("a", wpd.LogConfig{}), "p", 2, wpd.ExclusiveAt64(term))
		bringBack("a", "b")
		l := w.log("b")
		require.Equal(w, term, value(l.Info(w.Context())).Term)
		require.ErrorAs(w, errorOf(l.Writer(w.Context(), wpd.ExclusiveAt64(term-1))), new(*wpd.FencedError))
		require.EqualValues(w, 2, w.appendAs(l, "p", 1, wpd.ExclusiveAt64(term)))
	})
}

func TestRestoredStreamStaysClosed(t *testing.T) {
	t.Parallel()
	afterEachRestore(t, func(w *restoreWorld, bringBack func(name, as string)) {
		post := func(p streams.Post) streams.Result {
			request := streams.Request{Log: w.log("s").ID(), Post: &p}
			value(w.Node(1).Node().MoveLog(w.Context(), "s", w.Node(1).Name))
			return value(w.Node(1).Node().Logs().Streams().Do(w.Context(), request))
		}
		w.create("s", wpd.LogConfig{})
		first := streams.Post{Messages: [][]byte{[]byte("1")}, Producer: "p"}
		require.Equal(w, streams.Stored, post(first).Verdict)
		bringBack("s", "s")
		require.NotEqual(w, streams.Stored, post(first).Verdict, "it is a retry")
		require.Equal(w, streams.Stored, post(streams.Post{Close: true}).Verdict)
		bringBack("s", "s")
		answer := post(streams.Post{Messages: first.Messages})
		require.True(w, answer.Closed)
		require.EqualValues(w, 2, answer.Tail)
	})
}

func TestRestoredTopicRecognizesAKafkaRetry(t *testing.T) {
	afterEachRestore(t, func(w *restoreWorld, bringBack func(name, as string)) {
		batch := recordtest.Batch(0, recordtest.Values("v")...)
		batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = 7, 0, 0
		produce := func(topic string) (offset int64) {
			w.Await("a leader", func() bool {
				for _, i := range w.Up() {
					conn := w.Conn(i)
					var err error
					offset, err = conn.Produce(topic, 1, recordtest.Seal(batch))
					conn.Close()
					if err == nil {
						return true
					}
				}
				return false
			})
			return offset
		}
		w.CreateTopic("t", 2)
		require.Zero(w, produce("t"))
		bringBack("t", "t")
		require.Zero(w, produce("t"))
		bringBack("t", "u")
		require.EqualValues(w, 1, produce("u"), "it is the producer's first batch for that name")
	})
}

func TestStateBeforeATrimHasItsProducersUnderLoad(t *testing.T) {
	link := testcluster.Link{Delay: time.Millisecond, Jitter: 3 * time.Millisecond}
	inRestoreWorld(t, 3, func(w *restoreWorld) {
		l := w.create("log", wpd.LogConfig{})
		w.appendAs(l, "p", 3)
		require.NoError(w, w.Client().Service().Trim(w.Context(), logservice.Trim{Log: l.ID(), Before: 3, Keep: true}))
		var stop atomic.Bool
		ended := make(chan error)
		writer := value(l.Writer(w.Context(), wpd.ProducerID("p")))
		go func() {
			for !stop.Load() {
				value(writer.Append(w.Context(), nil))
			}
			ended <- writer.Close()
		}()
		time.Sleep(100 * time.Millisecond)
		restored := value(w.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "log", As: "back"}))
		stop.Store(true)
		require.NoError(w, <-ended)
		require.Empty(w, restored.Warnings)
		require.Greater(w, w.info("log").Tail, restored.Tails[0], "the log has gone on during the restore")
		require.EqualValues(w, restored.Tails[0]-1, w.appendAs(w.log("back"), "p", 1))
	}, testcluster.WithLinks(link, link))
}

// The ids of the backup's producers have attachments that a young cluster has yet to give out.
func TestRestoreOfProducersIntoAnotherCluster(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		for i := range 9 {
			w.appendAs(w.create(fmt.Sprint("log", i), wpd.LogConfig{}), "p", 2)
		}
		w.backUp(0)
		bucket := keepOpen{blobtest.NewMem()}
		config := node.Config{Store: blobstore.New(bucket, blobstore.Options{}), DataDir: w.TempDir(), NoSync: true}
		n := value(node.Open(w.Context(), config))
		r := value(restore.Run(w.Context(), restore.Config{Name: "log8", Copy: blobstore.New(w.faults, blobstore.Options{HedgePercent: -1}), Client: n.Client()}))
		stored := w.appendAs(value(n.Client().Log(w.Context(), "log8")), "p", 1)
		require.Empty(w, r.Notes)
		require.EqualValues(w, 2, stored)
		require.NoError(w, n.Close())
		require.Empty(w, value(offline.Verify(w.Context(), blobstore.New(bucket, blobstore.Options{}), offline.VerifyOptions{})).Problems)
	})
}

func TestRestoreWithoutProducersSaysSoEachTime(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.appendAs(w.create("log", wpd.LogConfig{}), "p", 2)
		w.backUp(0)
		config := node.Config{Store: blobstore.New(blobtest.NewMem(), blobstore.Options{}), DataDir: w.TempDir(), NoSync: true}
		n := value(node.Open(w.Context(), config))
		defer func() { require.NoError(w, n.Close()) }()
		notes := func(c restore.Config) string {
			c.Name = "log"
			c.Copy = blobstore.New(w.faults, blobstore.Options{HedgePercent: -1})
			c.Client = n.Client()
			return strings.Join(value(restore.Run(w.Context(), c)).Notes, "\n")
		}
		require.Empty(w, notes(restore.Config{}))
		require.NoError(w, value(n.Client().Log(w.Context(), "log")).DeleteProducer(w.Context(), "p"))
		require.Regexp(w, "not restored.*--as NEW", notes(restore.Config{DryRun: true}))
		require.Regexp(w, "not restored.*--as NEW", notes(restore.Config{}))
		require.Empty(w, notes(restore.Config{As: "new"}))
		require.Empty(w, notes(restore.Config{As: "new"}))
		require.EqualValues(w, 2, w.appendAs(value(n.Client().Log(w.Context(), "new")), "p", 1))
	})
}

func TestTrashRestorePausesTheSizeLimitOfALogThatLivedOn(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		l := w.create("ring", wpd.LogConfig{RetentionBytes: 1})
		w.append("ring", 1)
		require.NoError(w, w.Client().Service().Trim(w.Context(), logservice.Trim{Log: l.ID(), Before: 2, Keep: true}))
		w.append("ring", 5)
		restored := value(w.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "ring", As: "before"}))
		require.Contains(w, fmt.Sprint(restored.Warnings), "wpd gc resume --retention before")
		value(w.Client().Service().RunGC(w.Context(), logservice.EmptyingCycle))
		entries := 0
		for _, err := range w.log("before").Read(w.Context(), wpd.Earliest) {
			require.NoError(w, err)
			entries++
		}
		require.Equal(w, 18, entries)
	})
}

func TestInterruptedTrashRestoreIsFinishedBeforeItsItemGoes(t *testing.T) {
	for name, remove := range map[string]func(w *restoreWorld) error{
		"purge": func(w *restoreWorld) error { return errorOf(w.Client().PurgeTrash(w.Context(), "log", 0)) },
		"cycle": func(w *restoreWorld) error {
			return errorOf(w.Client().Service().RunGC(w.Context(), logservice.EmptyingCycle))
		},
		"expiry": func(w *restoreWorld) error {
			require.NoError(w, w.Client().SetTrashWindow(w.Context(), time.Second))
			time.Sleep(2 * time.Second)
			return errorOf(w.Client().RunGC(w.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRestoreWorld(t, 1, func(w *restoreWorld) {
				w.appendAs(w.create("log", wpd.LogConfig{}), "p", 3)
				require.NoError(w, w.Client().Delete(w.Context(), "log"))
				logs := w.Node(0).Node().Logs()
				items := func() []api.TrashItem { return value(logs.Trash().ListTrash(w.Context(), logservice.TrashListing{})) }
				logs.SetTrashNode(trash.Node{Checkpoint: func(context.Context) error { return blobtest.ErrFault }})
				require.ErrorIs(w, errorOf(logs.Trash().RestoreTrash(w.Context(), api.TrashRestore{Name: "log"})), api.ErrUncertain)
				require.Equal(w, name == "purge", remove(w) != nil, "a cycle goes on without the item")
				require.Len(w, items(), 1, "the restore cannot finish yet")

				logs.SetTrashNode(trash.Node{})
				require.NoError(w, remove(w))
				require.Empty(w, items())
				require.EqualValues(w, 3, w.appendAs(w.log("log"), "p", 1))
			})
		})
	}
}

func TestImportRefusesWritersThatDoNotFit(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		imports := w.Client().Service().Imports()
		id := value(imports.Create(w.Context(), importing.Spec{Name: "log", Source: "a backup", First: []wpd.LSN{5}})).Logs[0]
		send := func(state []byte) error {
			return imports.ImportWriters(w.Context(), id, importing.Writers{State: state})
		}
		stream := func(producer string) fragment.LogState {
			return fragment.LogState{Stream: &fragment.StreamState{Version: 1, Producers: []fragment.StreamProducer{{Name: producer, Version: 1}}}}
		}
		require.NoError(w, send(importing.EncodeState(stream("a"))))
		require.ErrorIs(w, send([]byte("no object")), api.ErrInvalid)
		for _, state := range []fragment.LogState{
			stream("b"),
			{Producers: []fragment.ProducerState{{Name: "p", Last: 1, Batches: []fragment.StoredBatch{{First: 1, Count: 1, From: 5}}}}},
			{Kafka: &fragment.KafkaState{Producers: []*fragment.KafkaProducer{{Batches: []fragment.KafkaBatch{{Count: 2, From: 4}}}}}},
		} {
			require.ErrorContains(w, send(importing.EncodeState(state)), "does not fit")
		}
		require.NoError(w, imports.Promote(w.Context(), id))
		require.ErrorContains(w, send(importing.EncodeState(stream("a"))), "is not importing")
	})
}
