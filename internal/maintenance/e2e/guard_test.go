package e2e

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// survivor is the entry whose last intact copy must stay. It has LSN 3 in the log "table".
const survivor = "a=survivor"

// guardWorld is a node with the log "table", and its backup.
type guardWorld struct{ *historyWorld }

// put appends words such as "key=value" to the table, each in a fragment of its own.
func (w guardWorld) put(words string) {
	writer, err := w.log("table").Writer(w.Context())
	require.NoError(w, err)
	for word := range strings.FieldsSeq(words) {
		key, _, _ := strings.Cut(word, "=")
		_, err := writer.AppendBatch(w.Context(), []wpd.Entry{wpd.Keyed([]byte(key), []byte(word))})
		require.NoError(w, err)
	}
	require.NoError(w, writer.Close())
}

func (w guardWorld) gc() error {
	_, err := w.proc.Client().RunGC(wpd.KeepTrash(w.Context()))
	return err
}

func (w guardWorld) compact() { require.NoError(w, w.gc()) }

func (w guardWorld) configure(log string, compaction wpd.Compaction) {
	require.NoError(w, w.log(log).Configure(w.Context(), func(c *wpd.LogConfig) { c.Compaction = compaction }))
}

func (w guardWorld) clean(log string) {
	w.configure(log, byKey.Compaction)
	w.collect() // empties the trash, which has the log from before that change
	require.Positive(w, infoOf(w.T, w.log(log)).Cleaning.To)
}

func (w guardWorld) fork() {
	_, err := w.log("table").Fork(w.Context(), "fork", wpd.ForkOptions{})
	require.NoError(w, err)
}

func (w guardWorld) trim(log string, before wpd.LSN) {
	require.NoError(w, w.log(log).Trim(w.Context(), before))
}

// withSurvivor returns the fragments and packs of a bucket that have the survivor.
func withSurvivor(mem *blobtest.Mem) []string {
	return slices.DeleteFunc(slices.Concat(mem.Keys(fragment.ChainsPrefix()), mem.Keys(fragment.PacksPrefix())), func(key string) bool {
		b, _ := mem.Object(key)
		return !bytes.Contains(b, []byte(survivor))
	})
}

// replacement is a way in which the survivor gets into another object.
type replacement struct {
	prepare func(w guardWorld) // leaves the original; may be nil
	replace func(w guardWorld)
	release func(w guardWorld) // makes the original dead, some backups later; nil: replace has done so
	inIndex bool               // the damage is to both copies of the index that names the new pack
}

var replacements = map[string]replacement{
	"pack":            {replace: guardWorld.compact},
	"compacted index": {replace: guardWorld.compact, inIndex: true},
	"next pack": {
		prepare: guardWorld.compact,
		replace: func(w guardWorld) {
			w.trim("table", 3)
			w.compact()
		},
	},
	"base": {replace: func(w guardWorld) { w.clean("table") }},
	"next base": {
		prepare: func(w guardWorld) { w.clean("table") },
		replace: func(w guardWorld) {
			w.restart()
			w.put("c=1 c=2")
			w.clean("table")
		},
	},
	"base that only a fork needs in full": {
		replace: func(w guardWorld) {
			w.clean("table")
			w.configure("table", wpd.Compaction{}) // or the trim would make it clean again
			w.fork()
			w.trim("table", 4)
		},
	},
	"base of a fork": {
		prepare: guardWorld.compact,
		replace: func(w guardWorld) {
			w.fork()
			w.clean("fork")
		},
		release: func(w guardWorld) { w.trim("table", 6) },
	},
	"base in the trash": {
		prepare: guardWorld.compact,
		replace: func(w guardWorld) {
			w.fork()
			w.clean("table")
			require.NoError(w, w.proc.Client().Delete(w.Context(), "table"))
		},
		release: func(w guardWorld) { w.trim("fork", 6) },
	},
}

// damages change an object. The control leaves it alone, and so shows that the original is dead.
var damages = map[string]func(mem *blobtest.Mem, key string, whole []byte){
	"intact":    nil,
	"missing":   func(mem *blobtest.Mem, key string, _ []byte) { mem.Lose(key) },
	"truncated": func(mem *blobtest.Mem, key string, whole []byte) { mem.Put(key, whole[:fragment.HeadLen]) },
	"flipped": func(mem *blobtest.Mem, key string, whole []byte) {
		b := bytes.Clone(whole)
		b[max(bytes.Index(b, []byte(survivor)), 0)] ^= 1
		mem.Put(key, b)
	},
}

// deleter is a caller of the guard.
type deleter struct {
	backUp func(w guardWorld)
	// sweep deletes garbage, and returns the bucket that it has swept. original was in the source under key.
	sweep func(w guardWorld, key string, original []byte) (*blobtest.Mem, error)
}

func (w guardWorld) commitRun() { w.runAfter(time.Hour, 0) }

// failRun copies the objects, and commits nothing.
func (w guardWorld) failRun() {
	target := blobtest.NewFaults(w.target)
	target.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: checkpoint.Prefix, Flip: 1})
	_, err := w.runInto(target, 0)
	require.Error(w, err)
}

func (w guardWorld) runIntoFullTarget(string, []byte) (*blobtest.Mem, error) {
	_, err := w.runInto(w.withQuota(0), 0)
	return w.target, err
}

var deleters = map[string]deleter{
	"collector": {func(guardWorld) {}, func(w guardWorld, key string, original []byte) (*blobtest.Mem, error) {
		w.source.Put(key, original) // the cycle that replaced it has deleted it too
		return w.source, w.gc()
	}},
	"backup": {guardWorld.commitRun, func(w guardWorld, _ string, _ []byte) (*blobtest.Mem, error) {
		w.append("other", 1)
		_, err := backup.Run(w.Context(), w.keeping(0))
		return w.target, err
	}},
	"full backup":                   {guardWorld.commitRun, guardWorld.runIntoFullTarget},
	"full backup after failed runs": {guardWorld.failRun, guardWorld.runIntoFullTarget},
}

// Whatever has replaced an object, and whoever deletes it: it stays if the replacement is damaged, and goes otherwise.
func TestOriginalStaysUnlessItsReplacementIsIntact(t *testing.T) {
	for kind, r := range replacements {
		for how, damage := range damages {
			for who, d := range deleters {
				t.Run(kind+"/"+how+"/"+who, func(t *testing.T) {
					inHistoryWorld(t, func(w *historyWorld) { checkGuard(guardWorld{w}, r, damage, d) })
				})
			}
		}
	}
}

func checkGuard(w guardWorld, r replacement, damage func(*blobtest.Mem, string, []byte), d deleter) {
	w.append("other", 1)
	w.commitRun()
	w.restart()
	w.put("a=" + strings.Repeat("replaced", 500) + " b=replaced " + survivor + " b=last z=end")
	w.restart() // so that a base shares no pack with its originals
	if r.prepare != nil {
		r.prepare(w)
	}
	originals := withSurvivor(w.source)
	require.Len(w, originals, 1)
	key := originals[0]
	original, _ := w.source.Object(key)
	d.backUp(w)

	r.replace(w)
	if r.release != nil {
		for range 3 {
			w.append("other", 1)
			d.backUp(w)
		}
		r.release(w)
		w.compact()
	}
	d.backUp(w)
	victims := withSurvivor(w.source)
	require.Len(w, victims, 1)
	require.NotEqual(w, key, victims[0])
	if r.inIndex {
		e, id, err := fragment.ParsePackKey(victims[0])
		require.NoError(w, err)
		both := fragment.CompactedIndexKeys(e, id.Job)
		victims = both[:]
	}

	if damage == nil {
		swept, _ := d.sweep(w, key, original) // a full target may stay full
		require.NotContains(w, swept.Keys(""), key)
		return
	}
	for _, victim := range victims {
		whole, there := w.source.Object(victim)
		require.True(w, there, victim)
		damage(w.source, victim, whole)
		damage(w.target, victim, whole)
	}
	swept, err := d.sweep(w, key, original)
	require.True(w, slices.Contains(swept.Keys(""), key), "the last intact copy is deleted: %v", err)
	require.Error(w, err)
}
