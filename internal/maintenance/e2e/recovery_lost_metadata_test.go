package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
)

// aged is a single node that has gone on, and collected garbage, since some copies of its metadata were made.
type aged struct {
	*world
	mem       *blobtest.Mem
	stateless bool
	rand      *rand.Rand
	logs      []*agedLog
	created   int
	tables    map[wpd.LogID]map[string]bool // all that was written to each cleaned log

	oldBucket   *blobtest.Mem
	oldSnapshot []byte
	oldDir      string
}

type agedLog struct {
	name    string
	id      wpd.LogID
	cleaned bool
	own     wpd.LSN // the entries before it are shared with its source
	entries map[wpd.LSN]string
}

func inAged(t *testing.T, stateless bool, seed uint64, script func(a *aged), changes ...func(*node.Config)) {
	config := func(c *node.Config) {
		for _, change := range changes {
			change(c)
		}
		c.Log.CutFragments = 4
		c.Log.ScrubBytesPerSec = -1
		c.GC.Interval = -1
		if stateless {
			c.Stateless = true
			c.DataDir = ""
			c.Cluster = node.Cluster{}
		}
	}
	inWorld(t, 1, config, func(w *world) {
		script(&aged{
			world: w, mem: w.Store.(*blobtest.Mem), stateless: stateless, rand: rand.New(rand.NewPCG(seed, 0)),
			tables: make(map[wpd.LogID]map[string]bool),
		})
	})
}

func (a *aged) newName() string {
	a.created++
	return fmt.Sprint("log", a.created)
}

func (a *aged) add(cleaned bool) {
	l := &agedLog{name: a.newName(), cleaned: cleaned}
	l.id = a.create(l.name, wpd.LogConfig{Compaction: wpd.Compaction{Enabled: cleaned}}).ID()
	a.logs = append(a.logs, l)
	if cleaned {
		a.tables[l.id] = make(map[string]bool)
	}
	a.write(l.name, 3)
}

func (a *aged) write(name string, entries int) (last wpd.LSN) {
	log := a.openAt0(name)
	writer, err := log.Writer(a.Context())
	require.NoError(a, err)
	for range entries {
		time.Sleep(time.Millisecond)
		entry := wpd.Keyed(fmt.Append(nil, a.rand.IntN(3)), fmt.Append(nil, name, a.rand.Uint32()))
		if table := a.tables[log.ID()]; table != nil {
			table[string(entry.Data)] = true
		}
		last, err = writer.AppendAsync(a.Context(), entry).Wait(a.Context())
		require.NoError(a, err)
	}
	require.NoError(a, writer.Close())
	return last
}

func (a *aged) fork(l *agedLog) {
	fork, err := a.openAt0(l.name).Fork(a.Context(), a.newName(), wpd.ForkOptions{})
	require.NoError(a, err)
	a.logs = append(a.logs, &agedLog{name: fork.Name(), id: fork.ID(), cleaned: l.cleaned, own: a.write(fork.Name(), 1)})
}

// step changes something at random.
func (a *aged) step() {
	i := a.rand.IntN(len(a.logs))
	l := a.logs[i]
	switch a.rand.IntN(13) {
	case 0:
		a.add(a.rand.IntN(3) == 0)
	case 1:
		require.NoError(a, a.openAt0(l.name).Trim(a.Context(), a.write(l.name, 2)))
	case 2:
		if i > 1 {
			require.NoError(a, a.Node(0).Client().Delete(a.Context(), l.name))
			a.logs = slices.Delete(a.logs, i, i+1)
		}
	case 3:
		if !l.cleaned {
			a.fork(l)
		}
	case 4:
		a.Stop(0)
		a.Start(0)
	case 5:
		a.gc()
	case 6:
		_, err := a.openAt0(l.name).SetCursor(a.Context(), "reader", wpd.Tail)
		require.NoError(a, err)
	default:
		a.write(l.name, 1+a.rand.IntN(3))
	}
}

// live makes copies of the metadata, goes on, and ends with a crash some time after a collection.
func (a *aged) live() {
	a.add(false)
	a.add(true)
	for range a.rand.IntN(12) {
		a.step()
	}
	if a.rand.IntN(2) == 0 {
		a.gc()
	}
	a.Stop(0)
	a.oldBucket = a.mem.Clone()
	old, _, err := checkpoint.Newest(a.Context(), a.bucket())
	require.NoError(a, err)
	var snapshot bytes.Buffer
	require.NoError(a, old.Snapshot(&snapshot))
	a.oldSnapshot = snapshot.Bytes()
	if !a.stateless {
		a.oldDir = a.SaveDir(0)
	}
	a.Start(0)
	for range 20 {
		a.step()
	}
	a.write(a.logs[0].name, 2)
	a.gc()
	for range a.rand.IntN(3) {
		a.write(a.logs[a.rand.IntN(len(a.logs))].name, 1)
	}
	a.crash()
}

// crash notes what the logs hold, and kills the node.
func (a *aged) crash() {
	for _, l := range a.logs {
		var lost int
		l.entries, lost = a.read(l.name)
		require.Zero(a, lost)
	}
	a.Kill(0)
	time.Sleep(time.Second) // requests that were on their way end
	if !a.stateless {
		a.Wipe(0)
	}
}

func (a *aged) read(name string) (entries map[wpd.LSN]string, losses int) {
	entries = make(map[wpd.LSN]string)
	for e, err := range a.openAt0(name).Read(a.Context(), wpd.Earliest, wpd.Linearizable()) {
		if _, lost := errors.AsType[*wpd.DataLossError](err); lost {
			losses++
			continue
		}
		require.NoError(a, err, name)
		entries[e.LSN] = string(e.Data)
	}
	return entries, losses
}

func (a *aged) lose(prefixes ...string) {
	for _, prefix := range prefixes {
		for _, key := range a.mem.Keys(prefix) {
			require.True(a, a.mem.Lose(key))
		}
	}
}

func (a *aged) loseCheckpoints() {
	a.lose(checkpoint.Prefix, checkpoint.PartsPrefix, checkpoint.InterimPrefix)
}

// putBackOld stores the old checkpoints under a prefix.
func (a *aged) putBackOld(root string) {
	for _, key := range a.oldBucket.Keys("checkpoint") {
		data, _ := a.oldBucket.Object(key)
		a.mem.Put(root+key, data)
	}
}

// recoverAndStart requires that the dry run tells the outcome.
func (a *aged) recoverAndStart(c node.RecoverConfig) *adopt.Report {
	c.Store = a.bucket()
	c.Stateless = a.stateless
	if !a.stateless {
		c.DataDir = a.Node(0).Dir
		c.Name = a.Node(0).Name
	}
	r, err := node.OpenRecovery(a.Context(), c)
	require.NoError(a, err)
	preview, err := r.Look(a.Context())
	require.NoError(a, err)
	report, err := r.Run(a.Context())
	require.NoError(a, errors.Join(err, r.Close()))
	a.Logf("%+v", report)
	require.Equal(a, report.Lost, preview.Lost)
	require.Equal(a, report.Collected, preview.Collected)
	a.Start(0)
	return report
}

// requireEntries requires that each log serves what it did before the crash, under its name or a substitute.
// A fork's source may serve the shared entries in its place, and a log of its own a cleaned part that fits several logs.
// It returns the names.
func (a *aged) requireEntries() (names []string) {
	byID := make(map[wpd.LogID]string)
	served := make(map[string]map[wpd.LSN]string)
	anywhere := make(map[string]bool)
	apart := make(map[wpd.LSN][]string)
	for name, info := range a.infos() {
		byID[info.ID] = name
		served[name], _ = a.read(name)
		for lsn, data := range served[name] {
			anywhere[data] = true
			if info.Fork.Source == "recovered-unknown" {
				apart[lsn] = append(apart[lsn], data)
			}
			table := a.tables[info.ID]
			require.True(a, table == nil || table[data], "%s serves %q, which another log had", name, data)
		}
	}
	for _, l := range a.logs {
		name := byID[l.id]
		for lsn, data := range l.entries {
			elsewhere := lsn < l.own && anywhere[data] || l.cleaned && slices.Contains(apart[lsn], data)
			require.True(a, elsewhere || data == served[name][lsn], "LSN %d of %s (%d)", lsn, l.name, l.id)
		}
		if name != "" || !l.cleaned { // otherwise it has only its cleaned part
			require.Contains(a, []string{l.name, fmt.Sprint("recovered-", l.id)}, name)
		}
		names = append(names, name)
	}
	return names
}

// acceptReported requires that a verification finds nothing but the losses of a report, and that their acceptance
// ends those.
func (a *aged) acceptReported(report *adopt.Report) {
	for _, p := range a.verify().Problems {
		reported := slices.ContainsFunc(report.Lost, func(l adopt.LostRange) bool { return l.ID == p.Log })
		require.True(a, reported, "%+v is not among %+v", p, report.Lost)
	}
	a.followVerify(func() { a.Fatal("verify advises another recovery") })
}

// goOn requires that the recovered node keeps its entries through appends, a collection and a restart.
func (a *aged) goOn(report *adopt.Report) {
	names := a.requireEntries()
	a.acceptReported(report)
	for i, name := range names {
		l := a.logs[i]
		if name == "" {
			continue
		}
		require.Greater(a, a.write(name, 1), slices.Max(slices.Collect(maps.Keys(l.entries))))
		if l.cleaned {
			l.entries = nil
		}
	}
	require.NoError(a, a.Node(0).Client().SetGCPaused(a.Context(), false))
	a.gc()
	a.Stop(0)
	a.Start(0)
	a.requireEntries()
	require.Empty(a, a.verify().Problems)
}

// metadataLeft are the ways in which a recovery can lack current metadata. Each leaves what its name says.
var metadataLeft = map[string]func(a *aged) node.RecoverConfig{
	"nothing": func(a *aged) (c node.RecoverConfig) {
		a.loseCheckpoints()
		return c
	},
	"only chains and packs": func(a *aged) (c node.RecoverConfig) {
		a.loseCheckpoints()
		a.lose(metalog.Prefix, fragment.ClusterKey, fragment.NodesPrefix())
		return c
	},
	"parts": func(a *aged) (c node.RecoverConfig) {
		a.lose(checkpoint.Prefix)
		return c
	},
	"an old checkpoint": func(a *aged) (c node.RecoverConfig) {
		a.loseCheckpoints()
		a.putBackOld("")
		return c
	},
	"an old interim checkpoint behind damaged ones": func(a *aged) (c node.RecoverConfig) {
		a.lose(checkpoint.InterimPrefix)
		for _, key := range a.mem.Keys("checkpoint") {
			a.mem.Put(key, []byte("damaged"))
		}
		a.putBackOld(checkpoint.InterimPrefix)
		return c
	},
	"an old snapshot": func(a *aged) node.RecoverConfig {
		a.loseCheckpoints()
		return node.RecoverConfig{Snapshot: bytes.NewReader(a.oldSnapshot)}
	},
	"an old data directory": func(a *aged) (c node.RecoverConfig) {
		a.loseCheckpoints()
		if !a.stateless {
			a.RestoreDir(0, a.oldDir)
		}
		return c
	},
}

// A recovery serves every entry, whichever metadata are left.
func TestRecoveryFromAnyMetadata(t *testing.T) {
	rare := []uint64{
		204, // an unknown fork shares entries that a known one has trimmed
		221, // the cleaned part of a log in the trash is collected
		304, // an unknown fork shares more entries than a known one
		516, // the cleaned parts of two logs end at one LSN
	}
	for i, left := range slices.Sorted(maps.Keys(metadataLeft)) {
		for n := range 100 {
			seed := uint64(100*i + n)
			if n >= testenv.Pick(2, 40) && !slices.Contains(rare, seed) {
				continue
			}
			t.Run(fmt.Sprint(left, "/", seed), func(t *testing.T) {
				t.Parallel()
				inAged(t, seed%2 == 1, seed, func(a *aged) {
					a.live()
					report := a.recoverAndStart(metadataLeft[left](a))
					require.Equal(a, left != "parts", report.MetadataOutdated)
					require.Equal(a, left != "parts", report.CollectionPaused)
					a.goOn(report)
				})
			})
		}
	}
}

// The old metadata have a hold and a snapshot before the entries that are left.
func TestRecoveryFromOldMetadataMovesHoldsAndSnapshots(t *testing.T) {
	inAged(t, true, 1, func(a *aged) {
		a.add(false)
		log := a.openAt0("log1")
		save := func(next wpd.LSN) {
			_, err := log.SaveSnapshot(a.Context(), wpd.Before(next), strings.NewReader(fmt.Sprint("state ", next)), wpd.SnapshotOptions{})
			require.NoError(a, err)
		}
		a.hold(log, "h", 1)
		save(2)
		a.gc()
		a.oldBucket = a.mem.Clone()
		last := a.write("log1", 3)
		a.hold(log, "h", last)
		save(last - 1)
		save(last)
		require.NoError(a, log.Trim(a.Context(), last))
		a.gc()
		a.crash()
		a.loseCheckpoints()
		a.putBackOld("")

		report := a.recoverAndStart(node.RecoverConfig{})
		require.Equal(a, []adopt.LostRange{{Name: "log1", ID: log.ID(), From: report.Collected[0].From, To: last}}, report.Collected)
		require.Equal(a, []wpd.Hold{{Name: "h", From: last}}, a.infos()["log1"].Holds)
		var states []string
		for name := range a.infos() {
			entries, _ := a.read(name)
			states = append(states, entries[1])
		}
		require.Contains(a, states, fmt.Sprint("state ", last), "the newest snapshot is served as a log")
		a.goOn(report)
	})
}

// The cleaned part of a log that the metadata lack ends among the entries of a cleaned log that they have.
func TestRecoveryGivesNoLogTheCleanedPartOfAnother(t *testing.T) {
	inAged(t, true, 1, func(a *aged) {
		a.add(true)
		a.gc()
		a.oldBucket = a.mem.Clone()
		a.write("log1", 3)
		a.add(true)
		a.write("log2", 6)
		a.gc()
		a.write("log1", 6)
		a.write("log2", 1)
		a.crash()
		a.loseCheckpoints()
		a.putBackOld("")
		report := a.recoverAndStart(node.RecoverConfig{})
		a.requireEntries()
		require.Empty(a, report.Lost)
		a.goOn(report)
	})
}

// The chain that had the entries is retired. Only the times that the next chain has taken over tell the two logs apart.
func TestRecoveryTellsCleanedPartsWithEqualEndsApart(t *testing.T) {
	inAged(t, true, 1, func(a *aged) {
		a.add(true)
		a.add(true)
		a.Stop(0)
		a.oldBucket = a.mem.Clone()
		for range 2 {
			a.Start(0)
			for _, l := range a.logs {
				writer, err := a.openAt0(l.name).Writer(a.Context(), wpd.Exclusive()) // that attaches the log
				require.NoError(a, err)
				require.NoError(a, writer.Close())
			}
			a.gc()
			a.Stop(0)
		}
		a.Start(0)
		a.gc()
		a.crash()
		a.loseCheckpoints()
		a.putBackOld("")
		report := a.recoverAndStart(node.RecoverConfig{})
		require.True(a, report.MetadataOutdated)
		a.requireEntries()
		require.Empty(a, report.Lost)
	})
}

// The packs alone show that a chain was compacted.
func TestRecoveryWithoutCheckpointsAndCompactedIndexes(t *testing.T) {
	inAged(t, true, 1, func(a *aged) {
		a.add(false)
		a.gc()
		a.write(a.logs[0].name, 4)
		a.crash()
		a.loseCheckpoints()
		for _, key := range a.mem.Keys(fragment.PacksPrefix()) {
			if strings.Contains(key, "index") {
				a.lose(key)
			}
		}
		report := a.recoverAndStart(node.RecoverConfig{})
		require.Empty(a, report.Lost)
		a.goOn(report)
	})
}

// Whichever of a cluster's own objects are lost or damaged, a start works or advises a recovery, and the bucket
// verifies after that.
func TestRecoveryEndsDamageToOwnObjects(t *testing.T) {
	prefixes := []string{
		fragment.ClusterKey, fragment.NodesPrefix(), fragment.IncarnationsPrefix(), metalog.Prefix, metalog.StopPrefix,
		checkpoint.Prefix, checkpoint.PartsPrefix, checkpoint.InterimPrefix,
	}
	for _, stateless := range []bool{false, true} {
		for _, prefix := range prefixes {
			for _, how := range []string{"lost", "damaged"} {
				ofStateless := prefix == metalog.Prefix || prefix == metalog.StopPrefix
				if ofStateless && !stateless {
					continue
				}
				t.Run(fmt.Sprint(stateless, "/", strings.TrimSuffix(prefix, "/"), "/", how), func(t *testing.T) {
					t.Parallel()
					inAged(t, stateless, 1, func(a *aged) { a.surviveDamage(prefix, how == "lost") })
				})
			}
		}
	}
}

func (a *aged) surviveDamage(prefix string, lost bool) {
	a.add(false)
	a.crash()
	a.recoverAndStart(node.RecoverConfig{})
	a.write(a.logs[0].name, 2)
	a.gc()
	a.hold(a.openAt0(a.logs[0].name), "h", 1)
	time.Sleep(3 * time.Second)
	a.crash()
	if prefix == metalog.StopPrefix {
		a.mem.Put(prefix+"0000000000000002-0000000000000002", []byte("another instance is starting\n"))
	}
	keys := a.mem.Keys(prefix)
	require.NotEmpty(a, keys)
	for _, key := range keys {
		a.mem.Put(key, []byte("damaged"))
	}
	if lost {
		a.lose(prefix)
	}
	if a.stateless {
		if err := a.Node(0).Start(a.Context()); err == nil {
			a.crash()
		} else {
			_, advice := exit.Classify(err)
			require.Contains(a, advice, "wpd cluster recover", "%v", err)
		}
	}
	report := a.recoverAndStart(node.RecoverConfig{})
	require.Empty(a, report.Lost)
	a.goOn(report)
}

func TestHoldOutlivesLostLastRecords(t *testing.T) {
	inAged(t, true, 1, func(a *aged) {
		a.add(false)
		time.Sleep(3 * time.Second)
		before := a.mem.Keys(metalog.Prefix)
		a.hold(a.openAt0("log1"), "h", 1)
		time.Sleep(3 * time.Second)
		a.Kill(0)
		last := a.mem.Keys(metalog.Prefix)[len(before):]
		require.NotEmpty(a, last)
		a.lose(last...)
		a.Start(0)
		require.Equal(a, []wpd.Hold{{Name: "h", From: 1}}, a.infos()["log1"].Holds)
	})
}

// A refused start must add no Raft entry, or the log would soon seem long enough.
func TestSingleNodeNeverStartsBehindInterimCheckpoint(t *testing.T) {
	inWorld(t, 1, func(c *node.Config) { c.Cluster = node.Cluster{} }, func(w *world) {
		log := w.limitedLog()
		w.Kill(0)
		before := w.SaveDir(0)
		w.Start(0)
		w.hold(w.openAt0(log.Name()), "h", 1)
		time.Sleep(3 * time.Second)
		w.Kill(0)
		w.RestoreDir(0, before)
		require.True(w, w.Store.(*blobtest.Mem).Lose(slices.Max(w.keys(fragment.NodesPrefix()))), "it would tell of the later start")
		for range 5 {
			err := w.Node(0).Start(w.Context())
			_, rolledBack := errors.AsType[*cluster.RolledBackError](err)
			require.True(w, rolledBack, "%v", err)
		}
	})
}

func (w *world) openAt0(name string) *wpd.Log {
	log, err := w.Node(0).Client().Log(w.Context(), name)
	require.NoError(w, err)
	return log
}
