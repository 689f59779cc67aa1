package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/logfields"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/streams"
)

// stored returns the state of a log, as a new backup has it.
func (w *restoreWorld) stored(name string) *offline.RunLog {
	ctx := w.Context()
	to := keepOpen{blobtest.NewMem()}
	value(node.Backup(ctx, w.Node(0).Node(), node.BackupConfig{ToStore: blobstore.New(to, blobstore.Options{})}))
	view := value(backup.OpenAt(ctx, blobstore.New(to, blobstore.Options{}), time.Time{}))
	meta := value(view.Metadata(ctx))
	run := offline.OpenRun(offline.RunConfig{Store: view, Metadata: meta, Tails: view.Tails(), Check: view.CheckKept})
	defer run.Close()
	l, ok := meta.LogByName(name)
	require.True(w, ok, name)
	described := value(run.Describe(ctx, l))[0]
	described.State.End = described.End // no chain has a state of a new fork
	return described
}

// loseAndRecover replaces the only node by one that is recovered from the bucket.
func (w *restoreWorld) loseAndRecover() {
	lost := &world{T: w.T, Cluster: w.Cluster.Cluster}
	lost.loseAll()
	_, _, err := lost.recover(node.RecoverConfig{})
	require.NoError(w, err)
	w.Start(0)
}

// mirrorCopy creates a mirror's copy, and then gives it an override.
func (w *restoreWorld) mirrorCopy(name string) {
	ctx := w.Context()
	imports := w.Client().Service().Imports()
	spec := importing.Spec{Name: name, Source: importing.MirrorSourcePrefix + "x", Topic: true, First: []fragment.LSN{5}}
	id := value(imports.Create(ctx, spec)).Logs[0]
	value(imports.Open(ctx, id))
	time.Sleep(3 * time.Second) // the creation has its checkpoint
	require.NoError(w, imports.SetMirrorState(ctx, id, 1, importing.MirrorState{Overrides: []string{"retention.ms=-1"}}))
	time.Sleep(3 * time.Second)
}

// fillLogs creates logs that have nearly every field between them, and returns their names.
func (w *restoreWorld) fillLogs() []string {
	ctx := w.Context()
	origin := w.create("origin", wpd.LogConfig{
		EntryBytesMax: 64 << 10, Dedicated: true, Zone: "a", RetentionAge: time.Hour, RetentionBytes: 1 << 30, Durability: wpd.DurabilityJournal,
		ContentType: "text/plain", Encrypt: true, ProducerExpiry: time.Hour,
		Compaction: wpd.Compaction{Enabled: true, MinLag: time.Microsecond, DirtyRatio: 0.1},
	})
	w.append("origin", 4)
	value(w.Client().RunGC(ctx))
	cleaned := value(origin.Fork(ctx, "cleaned", wpd.ForkOptions{}))
	keyed := value(cleaned.Writer(ctx, wpd.ProducerID("p")))
	value(keyed.AppendBatch(ctx, []wpd.Entry{wpd.Keyed([]byte("k"), []byte("v"))}))
	require.NoError(w, keyed.Close())
	value(cleaned.SaveSnapshot(ctx, wpd.Before(13), strings.NewReader("x"), wpd.SnapshotOptions{}))

	written := w.create("written", wpd.LogConfig{EntryBytesMax: 64 << 10, RetentionAge: time.Second})
	w.append("written", 1)
	time.Sleep(2 * time.Second)
	value(w.Client().RunGC(ctx))
	require.NoError(w, written.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Hour }))
	post := streams.Request{Log: written.ID(), Post: &streams.Post{Messages: [][]byte{[]byte("1")}, Producer: "p"}}
	value(w.Node(0).Node().Logs().Streams().Do(ctx, post))
	w.appendAs(written, "gone", 1)
	require.NoError(w, written.DeleteProducer(ctx, "gone"))
	w.appendAs(written, "p", 1, wpd.ExclusiveAt64(1<<40))
	require.NoError(w, written.ReleaseExclusive(ctx))
	value(written.Hold(ctx, "h", 4))

	w.CreateTopic("t", 1, "message.timestamp.type", "CreateTime")
	p := w.producer("p")
	for _, commit := range []bool{false, true} {
		w.transact(p, p.Produce("v", 0))
		w.transact(p, p.End(commit))
	}
	w.mirrorCopy("copy")
	return []string{"cleaned", "written", "t", "copy"}
}

func TestFieldsOfALogFollowTheTable(t *testing.T) {
	remove := func(w *restoreWorld, name string) {
		for _, h := range w.info(name).Holds {
			require.NoError(w, w.log(name).Release(w.Context(), h.Name))
		}
		require.NoError(w, w.admin.DeleteTopic(w.Context(), name, 0))
	}
	for o, do := range map[logfields.Operation]func(w *restoreWorld, name string) (result string){
		logfields.Fork: func(w *restoreWorld, name string) string {
			return value(w.log(name).Fork(w.Context(), name+"-fork", wpd.ForkOptions{})).Name()
		},
		logfields.Trash: func(w *restoreWorld, name string) string {
			remove(w, name)
			return value(w.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: name})).Name
		},
		logfields.Restore: func(w *restoreWorld, name string) string {
			w.backUp(0)
			remove(w, name)
			return w.restore(restore.Config{Name: name, Keys: w.keys()}).As
		},
		logfields.Recovery: func(w *restoreWorld, name string) string {
			if name == "cleaned" { // it is the first
				w.loseAndRecover()
			}
			return name
		},
	} {
		t.Run(o.String(), func(t *testing.T) {
			inRestoreWorld(t, 1, func(w *restoreWorld) {
				names := w.fillLogs()
				before := map[string]*offline.RunLog{}
				for _, name := range names {
					before[name] = w.stored(name)
				}
				unsetIn := map[string]int{}
				for _, name := range names {
					was, is := before[name], w.stored(do(w, name))
					for _, pair := range [][2]any{{*was.Log, *is.Log}, {was.Config, is.Config}, {was.State, is.State}} {
						problems, unset := logfields.Compare(o, pair[0], pair[1])
						assert.Empty(w, problems, name)
						for _, field := range unset {
							unsetIn[field]++
						}
					}
				}
				var unchecked []string
				for field, n := range unsetIn {
					if n == len(names) {
						unchecked = append(unchecked, field)
					}
				}
				// The test of package fsm has those of Log, but not for a restore. That of large values has their spans.
				require.ElementsMatch(w, []string{"Log.ValueSpans", "Log.Creator", "Log.FormerID", "Log.InheritedFrom", "Log.recoveredEnds", "Log.packed", "LogState.Deleted"}, unchecked)
			}, testcluster.WithEncryption())
		})
	}
}

func TestMirrorsOverrideSurvivesALostDataDirectory(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.mirrorCopy("copy")
		w.loseAndRecover()
		state := w.stored("copy").Mirror
		require.NotNil(w, state)
		require.Equal(w, []string{"retention.ms=-1"}, state.Overrides)
	})
}

func TestRestoreDoesNotLetADeposedPrimaryBack(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		terms := map[string][2]uint64{"db": {3, 7}, "wide": {1 << 40, 1 << 50}, "none": {0, 7}}
		for name, term := range terms {
			if l := w.create(name, wpd.LogConfig{}); term[0] != 0 {
				w.appendAs(l, "p", 1, wpd.ExclusiveAt64(term[0]))
			}
		}
		w.backUp(0)
		for name, term := range terms {
			requireRaised := func(as string) {
				notes := w.restore(restore.Config{Name: name, As: as}).Notes
				require.Contains(w, strings.Join(notes, "\n"), "the highest that the cluster knows")
				require.ErrorAs(w, errorOf(w.log(as).Writer(ctx, wpd.ExclusiveAt64(term[1]-1))), new(*wpd.FencedError), as)
				w.appendAs(w.log(as), "p", 1, wpd.ExclusiveAt64(term[1]))
			}
			w.appendAs(w.log(name), "p", 1, wpd.ExclusiveAt64(term[1]))
			requireRaised(name + "-beside")
			require.NoError(w, w.Client().Delete(ctx, name))
			requireRaised(name + "-renamed")
			requireRaised(name)
		}
		require.NoError(w, w.Client().Delete(ctx, "db"))
		value(w.Client().Service().RunGC(ctx, logservice.EmptyingCycle)) // it empties the trash
		require.Regexp(w, "would have the backup's term 3", w.restore(restore.Config{Name: "db", DryRun: true}).Notes)
		require.Regexp(w, "the backup's term 3, and the cluster knows no later one: .* open the log", w.restore(restore.Config{Name: "db"}).Notes)
	})
}

func TestRestoreNamesTheConsumersThatItLeavesOut(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		for _, name := range []string{"t", "other"} {
			w.CreateTopic(name, 1)
			w.append(name, 1)
			w.commit("group of "+name, name, 1, "")
			value(w.log(name).SetCursor(w.Context(), "cursor-"+name, wpd.From(2)))
		}
		w.backUp(0)
		require.Equal(w, []string{
			`the backup has groups of t, which are left out: "group of t"; to get them, run the same command with --groups`,
			`the backup has cursors of t, which are left out: "cursor-t"; to get them, run the same command with --cursors`,
		}, w.restore(restore.Config{Name: "t", As: "u"}).Notes)
		again := w.restore(restore.Config{Name: "t", As: "u", Cursors: true, Groups: w.admin.Groups()})
		require.Empty(w, again.Notes)
		require.Equal(w, 1, again.Cursors)
		require.Equal(w, []string{"group of t"}, again.Groups)
	})
}

func TestTrashKeepsPartitionsThatAreAddedAfterAWrongRetention(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		log := w.create("t", wpd.LogConfig{})
		w.append("t", 1)
		require.NoError(w, log.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Second }))
		value(w.admin.GrowTopic(ctx, "t", 2))
		w.append("t~1", 2)
		want := []contents{w.contents("t~0"), w.contents("t~1")}
		time.Sleep(2 * time.Second)
		value(w.Client().RunGC(wpd.KeepTrash(ctx)))
		require.Empty(w, w.contents("t~1").entries)
		w.loseAndRecover()
		require.Equal(w, "before", value(w.Client().RestoreTrash(ctx, wpd.TrashRestore{Name: "t", As: "before"})).Name)
		require.Equal(w, want, []contents{w.contents("before~0"), w.contents("before~1")})
	})
}
