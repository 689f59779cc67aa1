package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// acceptLoss gives up what the chain of an object has lost.
func (w *backupWorld) acceptLoss(key string) {
	w.Helper()
	e, err := fragment.ParseEpoch(strings.Split(key, "/")[1])
	require.NoError(w, err)
	_, err = node.AcceptLoss(w.Context(), w.proc.Node, &adminv1.AcceptLossRequest{ChainEpoch: uint64(e)})
	require.NoError(w, err)
}

// runDamaged makes a backup, which must find damage and delete nothing.
func (w *historyWorld) runDamaged(keep time.Duration) (*backup.Report, error) {
	w.Helper()
	before := w.target.Keys("")
	w.clock = w.clock.Add(time.Hour)
	r, err := backup.Run(w.Context(), w.keeping(keep))
	require.ErrorAs(w, err, new(*backup.DamageError))
	require.Subset(w, w.target.Keys(""), before)
	return r, err
}

// loseBeforeTheSeal makes a gap of the fragment with entry 3 of log a.
func (w *backupWorld) loseBeforeTheSeal() string {
	w.proc.Crash()
	key := holding(w.T, w.source, "chains/", "a", 3)
	require.True(w, w.source.Lose(key))
	w.start()
	w.append("a", 1)
	return key
}

func TestGapIsDamageUntilItIsAccepted(t *testing.T) {
	for _, copied := range []bool{false, true} {
		for _, compacted := range []bool{false, true} {
			t.Run(fmt.Sprintf("copied=%t,compacted=%t", copied, compacted), func(t *testing.T) {
				inHistoryWorld(t, func(w *historyWorld) {
					w.append("a", 1)
					w.runAfter(time.Hour, 10*time.Hour)
					w.appendTail("a", 4)
					if copied {
						w.runAfter(time.Hour, 0)
					}
					key := w.loseBeforeTheSeal()
					if compacted {
						w.collect()
					}
					for _, keep := range []time.Duration{0, backup.KeepNone} {
						r, err := w.runDamaged(keep)
						require.ErrorContains(w, err, "wpd cluster accept-loss")
						require.Len(w, r.Damaged, 1)
						require.Equal(w, key, r.Damaged[0].Object)
						require.Equal(w, []backup.Range{{Log: "a", First: 3, End: 4}}, r.Damaged[0].Ranges)
						require.Positive(w, r.KeepSeconds, "the history stays")
					}
					if copied {
						require.Equal(w, key, holding(w.T, w.target, "chains/", "a", 3))
					}

					w.acceptLoss(key)
					w.runAfter(time.Hour, 0)
					requireWhole(w.T, w.target)
					require.False(w, w.runAfter(time.Hour, 0).Rechecked)
					w.collect()
					w.runAfter(time.Hour, 0)
					require.Positive(w, w.runAfter(time.Hour, backup.KeepNone).DeletedObjects)
					requireWhole(w.T, w.target)
				})
			})
		}
	}
}

func TestTrimEndsTheDamageOfAGap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &backupWorld{T: t, source: blobtest.NewMem(), target: blobtest.NewMem(), ends: make(map[string]wpd.LSN)}
		w.home = homeOn(t, w.source)
		w.start()
		defer func() { w.proc.Crash() }()
		w.append("a", 5)
		w.loseBeforeTheSeal()
		_, err := w.try(w.target)
		require.ErrorContains(t, err, "wpd cluster accept-loss")

		require.NoError(t, w.log("a").Trim(t.Context(), 4))
		w.collect()
		requireReads(t, w.target, w.backUp().Logs)
	})
}

func TestAcceptedLossOfAPack(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		w.append("a", 4)
		w.runAfter(time.Hour, 10*time.Hour)
		w.collect()
		pack := holding(w.T, w.source, "packs/", "a", 2)
		intact, _ := w.source.Object(pack)
		require.True(w, w.source.Lose(pack))
		_, err := w.runDamaged(0)
		require.Error(w, err)
		w.acceptLoss(pack)
		w.runAfter(time.Hour, 0)
		require.False(w, w.runAfter(time.Hour, 0).Rechecked)
		requireWhole(w.T, w.target)
		lost := w.target.Clone()

		w.source.Put(pack, intact)
		w.requireRun(w.runAfter(time.Hour, 0))
		require.Empty(w, w.target.Keys("backup/damaged/"))

		// Only older runs need the pack, and they are from before and after its loss was accepted.
		w.target = lost
		require.True(w, w.source.Lose(pack))
		w.fill(2, 0)
		requireWhole(w.T, w.target)
		w.fill(2, backup.KeepNone)
		require.Empty(w, w.target.Keys("backup/damaged/"))
	})
}

func TestDamageSaysWhetherTheCopyHasTheEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 4)
		w.backUp()
		w.collect()
		require.True(t, w.source.Lose(holding(t, w.source, "packs/", "a", 2)))
		for says, target := range map[string]*blobtest.Mem{"has all of": w.target, "has none of": blobtest.NewMem()} {
			_, err := node.Backup(t.Context(), w.proc.Node, node.BackupConfig{ToStore: open(target)})
			require.ErrorContains(t, err, "This copy "+says+" the lost entries")
		}
	})
}

func TestBackupGoesOnWithoutABootOfTheSource(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 1)
		w.restart()
		w.backUp()
		for _, key := range w.source.Keys("nodes/") {
			w.source.Put(key, []byte("{"))
			fresh := blobtest.NewMem()
			_, err := w.try(fresh)
			require.NoError(t, err)
			requireWhole(t, fresh)
			require.True(t, w.source.Lose(key))
			requireReads(t, w.target, w.backUp().Logs)
		}
	})
}

var valuePattern = regexp.MustCompile(`<[a-z]+\d+>`)

// intactValues returns, for each value, the objects of a bucket that have it and are intact.
func intactValues(mem *blobtest.Mem) map[string][]string {
	found := make(map[string][]string)
	for _, key := range slices.Concat(mem.Keys("chains/"), mem.Keys("packs/")) {
		b, _ := mem.Object(key)
		if _, err := fragment.Decode(b); err != nil {
			continue
		}
		for _, value := range valuePattern.FindAll(b, -1) {
			found[string(value)] = append(found[string(value)], key)
		}
	}
	return found
}

// Packs and bases replace what the copy has, and are then damaged in the cluster's bucket, in the copy, or in both.
// No run takes away the copy's last intact version of an entry that a log keeps.
func TestNoRunDeletesTheLastCopyOfAnEntry(t *testing.T) {
	for seed := range testenv.Pick[uint64](6, 40) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inHistoryWorld(t, func(w *historyWorld) { checkLastCopies(w, rand.New(rand.NewPCG(seed, 0)), seed%2 == 1) })
		})
	}
}

func checkLastCopies(w *historyWorld, random *rand.Rand, withHistory bool) {
	ctx := w.Context()
	cleaned := w.log("cleaned")
	require.NoError(w, cleaned.Configure(ctx, func(c *api.LogConfig) { c.Compaction = api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin} }))
	logs := []*wpd.Log{w.log("plain"), cleaned}
	kept := make(map[string]string) // by key; each of the plain log is used once
	values := 0
	write := func() {
		l := logs[random.IntN(2)]
		values++
		key, value := fmt.Sprint(values), fmt.Sprintf("<%s%d>", l.Name(), values)
		if l == cleaned {
			key = fmt.Sprint("k", random.IntN(4))
		}
		writer, err := l.Writer(ctx)
		require.NoError(w, err)
		_, err = writer.AppendBatch(ctx, []wpd.Entry{wpd.Keyed([]byte(key), []byte(value))})
		require.NoError(w, err)
		require.NoError(w, writer.Close())
		kept[key] = value
	}
	keep := time.Duration(0)
	if withHistory {
		keep = 150 * time.Minute
	}
	damaged := false
	run := func() {
		before := intactValues(w.target)
		w.clock = w.clock.Add(time.Hour)
		c := w.keeping(keep)
		c.Recheck = random.IntN(8) == 0
		r, err := backup.Run(ctx, c)
		require.NotNil(w, r, "%v", err)
		require.True(w, err == nil || damaged, "%v", err)
		after := intactValues(w.target)
		for _, value := range kept {
			require.True(w, len(before[value]) == 0 || len(after[value]) > 0, "%s was in %v; the run ended with %v", value, before[value], err)
		}
	}
	// damage spoils an object that has replaced others.
	damage := func(in ...*blobtest.Mem) {
		var keys []string
		inSource := intactValues(w.source)
		for _, value := range kept {
			keys = append(keys, inSource[value]...)
		}
		slices.Sort(keys)
		key := keys[random.IntN(len(keys))]
		for _, mem := range in {
			b, there := mem.Object(key)
			require.True(w, there, key)
			switch random.IntN(3) {
			case 0:
				mem.Lose(key)
			case 1:
				mem.Put(key, []byte{})
			default:
				mem.Put(key, bytes.ReplaceAll(b, []byte("<"), []byte("=")))
			}
		}
		damaged = true
	}
	for range 1 + random.IntN(3) {
		for range 6 {
			write()
		}
		run()
		if random.IntN(2) == 0 {
			w.restart()
			logs = []*wpd.Log{w.log("plain"), w.log("cleaned")}
			cleaned = logs[1]
		}
		w.collect()
	}
	switch random.IntN(4) {
	case 0:
		damage(w.source)
	case 1:
		run()
		damage(w.target)
	default:
		run()
		damage(w.source, w.target)
	}
	for range 5 {
		run()
	}
}
