package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

// family is a cluster that collects only when asked, and a model of its logs.
type family struct {
	*testing.T
	*Cluster
	mem    *blobtest.Mem
	faults *blobtest.Faults
	logs   map[string]*familyLog
	jobs   jobs.Set
}

type familyLog struct {
	*wpd.Log
	first   wpd.LSN
	entries []wpd.Entry // from LSN 1 on
}

const familyEntryBytes = 1000

func inFamily(t *testing.T, nodes int, script func(f *family), opts ...Option) {
	bubble.Test(t, func(t *testing.T) {
		f := &family{T: t, mem: blobtest.NewMem(), logs: make(map[string]*familyLog)}
		f.faults = blobtest.NewFaults(f.mem)
		f.Cluster = New(t, nodes, append(opts, WithStore(f.faults), WithConfig(func(i int, c *node.Config) {
			c.Log.CutFragments, c.GC.Interval = 4, -1
			c.Jobs = &f.jobs
			if i == 0 {
				c.Log.CacheBytes = -1
			}
		}))...)
		script(f)
	})
}

func (f *family) ctx() context.Context { return f.T.Context() }

func (f *family) bucket() *blobstore.Bucket {
	return blobstore.New(keepOpen{f.mem}, blobstore.Options{})
}

func (f *family) create(name string, c wpd.LogConfig) {
	log, err := f.Client().Create(f.ctx(), name, c)
	require.NoError(f, err)
	f.logs[name] = &familyLog{Log: log, first: 1}
}

// write appends so many batches of ten entries, a second apart.
func (f *family) write(name string, batches int) {
	f.Helper()
	l := f.logs[name]
	w, err := l.Writer(f.ctx())
	require.NoError(f, err)
	for range batches {
		time.Sleep(time.Second)
		batch := make([]wpd.Entry, 10)
		for i := range batch {
			batch[i].LSN = wpd.LSN(len(l.entries) + 1 + i)
			batch[i].Data = fmt.Appendf(nil, "%*s", familyEntryBytes, fmt.Sprint(name, " ", batch[i].LSN))
		}
		ack, err := w.AppendBatch(f.ctx(), batch)
		require.NoError(f, err)
		require.Equal(f, batch[0].LSN, ack.From)
		for _, e := range batch {
			e.Time = ack.Time
			l.entries = append(l.entries, e)
		}
	}
	require.NoError(f, w.Close())
}

func (f *family) fork(source, name string, at wpd.LSN) {
	f.Helper()
	log, err := f.logs[source].Fork(f.ctx(), name, wpd.ForkOptions{At: at})
	require.NoError(f, err)
	f.forked(f.logs[source], log, at)
}

func (f *family) forked(source *familyLog, log *wpd.Log, at wpd.LSN) {
	l := &familyLog{Log: log, first: source.first, entries: slices.Clone(source.entries)}
	if at != 0 {
		l.entries = l.entries[:at-1]
	}
	f.logs[log.Name()] = l
}

func (f *family) trim(name string, before wpd.LSN) {
	f.Helper()
	require.NoError(f, f.logs[name].Trim(f.ctx(), before))
	f.logs[name].first = before
}

func (f *family) delete(name string) {
	f.Helper()
	require.NoError(f, f.Client().Delete(f.ctx(), name))
	delete(f.logs, name)
}

// collect runs a whole cycle, and returns how many entries the bucket still has room for.
func (f *family) collect() (entries int) {
	f.Helper()
	_, err := f.Client().Service().RunGC(f.ctx(), logservice.EmptyingCycle)
	require.NoError(f, err)
	for _, key := range slices.Concat(f.mem.Keys("chains/"), f.mem.Keys("packs/")) {
		body, _ := f.mem.Object(key)
		entries += len(body) / familyEntryBytes / 10 * 10
	}
	return entries
}

func entryLine(lsn wpd.LSN, at time.Time, data []byte) string {
	return fmt.Sprint(lsn, " ", at.UnixMicro(), " ", strings.TrimSpace(string(data)))
}

func (l *familyLog) lines() (all []string) {
	for _, e := range l.entries[l.first-1:] {
		all = append(all, entryLine(e.LSN, e.Time, e.Data))
	}
	return all
}

// check compares every log with the model through every node, from its start and by time.
func (f *family) check() {
	f.Helper()
	for name, l := range f.logs {
		for _, i := range f.Up() {
			log, err := f.Node(i).Client().Log(f.ctx(), name)
			require.NoError(f, err)
			f.checkThrough(log, l)
		}
		f.checkThrough(l.Log, l) // over gRPC
	}
}

func (f *family) checkThrough(log *wpd.Log, l *familyLog) {
	f.Helper()
	var got []string
	for e, err := range log.Read(f.ctx(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(f, err, log.Name())
		got = append(got, entryLine(e.LSN, e.Time, e.Data))
	}
	require.Equal(f, l.lines(), got, log.Name())
	info, err := log.Info(f.ctx())
	require.NoError(f, err)
	require.Equal(f, [2]wpd.LSN{l.first, wpd.LSN(len(l.entries) + 1)}, [2]wpd.LSN{info.First, info.Tail}, log.Name())
	left := l.entries[l.first-1:]
	for i, e := range left {
		if i+1 < len(left) && left[i+1].Time.Equal(e.Time) {
			continue
		}
		r, err := log.Reader(f.ctx(), wpd.At(e.Time.Add(time.Microsecond)))
		require.NoError(f, err)
		require.Equal(f, e.LSN+1, r.Position(), "%s, by time", log.Name())
		require.NoError(f, r.Close())
	}
}

// checkBucket verifies a bucket, and compares every log with the model by both decoders.
func (f *family) checkBucket(store *blobstore.Bucket) {
	f.Helper()
	o := offline.Options{Keys: f.keyStore()}
	report, err := offline.Verify(f.ctx(), store, offline.VerifyOptions{Options: o})
	require.NoError(f, err)
	require.Empty(f, report.Problems)
	b, err := offline.Open(f.ctx(), store, o)
	require.NoError(f, err)
	decoded, err := readSecond(f.ctx(), store, o.Keys)
	require.NoError(f, err)
	for name, l := range f.logs {
		log, err := b.Find(name)
		require.NoError(f, err)
		var got, second []string
		for e, err := range b.Read(f.ctx(), log, offline.ReadOptions{From: l.first}) {
			require.NoError(f, err, name)
			got = append(got, entryLine(e.LSN, e.Time, e.Data))
		}
		require.Equal(f, l.lines(), got, name)
		for _, x := range decoded {
			if x.ID != uint64(l.ID()) {
				continue
			}
			require.Empty(f, x.Lost, name)
			for _, e := range x.Entries {
				if wpd.LSN(e.LSN) >= l.first {
					second = append(second, entryLine(wpd.LSN(e.LSN), time.UnixMicro(e.Time), e.Data))
				}
			}
		}
		require.Equal(f, l.lines(), second, "%s, by the second decoder", name)
	}
}

// TestForkIsIndependent: forks inside a batch, at the tail, at the start and of forks, on both
// durabilities. What one log does changes no other, and the bucket keeps exactly what is needed.
func TestForkIsIndependent(t *testing.T) {
	t.Parallel()
	for _, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(durability.String(), func(t *testing.T) {
			inFamily(t, 3, func(f *family) {
				f.create("a", wpd.LogConfig{Durability: durability})
				f.write("a", 3)
				_, err := f.Node(0).Node().MoveLog(f.ctx(), "a", f.Node((f.Writer("a")+1)%3).Name)
				require.NoError(f, err)
				f.write("a", 7)
				f.fork("a", "tail", 0)
				f.fork("a", "empty", 1)
				f.fork("a", "b", 45)
				f.write("a", 2)
				f.write("b", 2)
				f.fork("b", "c", 60)
				f.fork("b", "early", 15)
				f.write("c", 1)
				f.check()
				info, err := f.logs["b"].Info(f.ctx())
				require.NoError(f, err)
				require.InEpsilon(f, 44*familyEntryBytes, info.Fork.SharedBytes, 0.05)
				info.Fork.SharedBytes = 0
				require.Equal(f, wpd.ForkInfo{Source: "a", SourceID: f.logs["a"].ID(), At: 45}, info.Fork)
				require.Equal(f, durability, info.Config.Durability)

				f.delete("tail")
				f.trim("a", 111)
				f.trim("b", 21)
				require.Equal(f, 50+10+20+10, f.collect(), "a's batches before 45 and from 111 on, b's and c's")
				f.check()
				f.checkBucket(f.bucket())

				f.delete("a")
				f.delete("b")
				f.trim("c", 41)
				require.Equal(f, 20+10+20+10, f.collect(), "a's batches before 15 and from 41 on, b's and c's")
				f.Kill(f.Writer("c"))
				f.write("c", 1)
				f.write("early", 1)
				f.write("empty", 1)
				f.check()
				f.checkBucket(f.bucket())
				deletedSource := func() (found bool) {
					node.MemberOf(f.Node(f.Leader()).Node()).View(func(s *fsm.State) { found = s.DeletedSource("a") })
					return found
				}
				require.True(f, deletedSource())

				for _, name := range []string{"c", "early", "empty"} {
					f.delete(name)
				}
				require.Zero(f, f.collect())
				require.False(f, deletedSource())
			})
		})
	}
}

func TestForkRefusals(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", wpd.LogConfig{})
		f.write("a", 2)
		f.trim("a", 5)
		fork := func(name string, o wpd.ForkOptions) error {
			_, err := f.logs["a"].Fork(f.ctx(), name, o)
			return err
		}
		trimmed, _ := errors.AsType[*wpd.TrimmedError](fork("b", wpd.ForkOptions{At: 4}))
		require.Equal(f, &wpd.TrimmedError{LSN: 4, First: 5}, trimmed)
		beyond, _ := errors.AsType[*wpd.BeyondTailError](fork("b", wpd.ForkOptions{At: 22}))
		require.Equal(f, &wpd.BeyondTailError{LSN: 22, Tail: 21}, beyond)
		require.ErrorIs(f, fork("a", wpd.ForkOptions{}), wpd.ErrExists)
		require.ErrorIs(f, fork("no spaces", wpd.ForkOptions{}), wpd.ErrInvalid)
		require.ErrorIs(f, fork("b", wpd.ForkOptions{Config: &wpd.LogConfig{RetentionAge: -time.Second}}), wpd.ErrInvalid)
		f.fork("a", "b", 5)
		f.write("b", 1)
		f.check()
		require.NoError(f, f.Client().Delete(f.ctx(), "a"))
		require.ErrorIs(f, fork("c", wpd.ForkOptions{}), wpd.ErrDeleted)
	})
}

// TestForkRetention: a fork's limits apply to its shared entries, and only to the fork. Shared
// bytes count for the oldest log that needs them.
func TestForkRetention(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", wpd.LogConfig{})
		f.write("a", 5)
		time.Sleep(time.Minute)
		f.write("a", 3)
		for name, c := range map[string]wpd.LogConfig{"age": {RetentionAge: 30 * time.Second}, "size": {RetentionBytes: 12 * familyEntryBytes}} {
			log, err := f.logs["a"].Fork(f.ctx(), name, wpd.ForkOptions{At: 76, Config: &c})
			require.NoError(f, err)
			f.forked(f.logs["a"], log, 76)
		}
		require.Equal(f, 80, f.collect())
		f.logs["age"].first, f.logs["size"].first = 51, 61
		f.check()
		live := func() map[string]uint64 {
			u, err := f.Client().Usage(f.ctx(), "")
			require.NoError(f, err)
			entries := make(map[string]uint64)
			for _, l := range u.Logs {
				entries[l.Name] = l.LiveBytes / familyEntryBytes
			}
			return entries
		}
		require.Equal(f, map[string]uint64{"a": 80, "age": 0, "size": 0}, live())
		f.delete("a")
		require.EqualValues(f, 25, live()["age"]+live()["size"])
		require.Equal(f, 30, f.collect())
		f.check()
	})
}

// TestForkRaces: a fork races its source's trim or deletion, and a whole cycle. It is refused
// or has all its entries.
func TestForkRaces(t *testing.T) {
	t.Parallel()
	inFamily(t, 3, func(f *family) {
		rnd, outcomes := rand.New(rand.NewPCG(*seedFlag, 0)), make(map[string]int)
		for round := range 12 {
			name, deletes := fmt.Sprint("source-", round), round%2 == 0
			f.create(name, wpd.LogConfig{})
			f.write(name, 2)
			source := *f.logs[name]
			through, err := f.Node(round%3).Client().Log(f.ctx(), name)
			require.NoError(f, err)
			// The first rounds give the fork a clear lead, the last ones its rival.
			lead := time.Duration(rnd.IntN(4000)-2000) * time.Microsecond
			if round < 2 || round >= 10 {
				lead = time.Duration(6-round) * 100 * time.Millisecond
			}
			var fork *wpd.Log
			var wg sync.WaitGroup
			wg.Go(func() {
				time.Sleep(-lead)
				fork, err = through.Fork(f.ctx(), name+"-fork", wpd.ForkOptions{At: 16})
			})
			time.Sleep(lead)
			if deletes {
				f.delete(name)
			} else {
				f.trim(name, 21)
			}
			f.collect()
			wg.Wait()
			if _, trimmed := errors.AsType[*wpd.TrimmedError](err); trimmed && !deletes || errors.Is(err, wpd.ErrDeleted) && deletes {
				outcomes[fmt.Sprint("refused ", deletes)]++
				continue
			}
			require.NoError(f, err)
			outcomes[fmt.Sprint("forked ", deletes)]++
			f.forked(&source, fork, 16)
		}
		require.Len(f, outcomes, 4, "%v", outcomes)
		f.collect()
		f.check()
		f.checkBucket(f.bucket())
	})
}

// TestForkDuringCompaction: a job that has chosen its entries is held while the log is forked
// and deleted, and while the fork is forked and deleted in turn.
func TestForkDuringCompaction(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", wpd.LogConfig{})
		f.write("a", 6)
		f.trim("a", 15)
		held := f.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "packs/", Hang: true, Count: 1})
		done := make(chan error)
		go func() {
			_, err := f.Client().Service().RunGC(f.ctx(), logservice.EmptyingCycle)
			done <- err
		}()
		require.NoError(f, held.Wait(f.ctx(), 1))
		f.fork("a", "b", 45)
		f.delete("a")
		f.fork("b", "c", 35)
		f.delete("b")
		held.Release()
		require.NoError(f, <-done)
		f.check()
		require.Equal(f, 30, f.collect())
		f.check()
		f.checkBucket(f.bucket())
	})
}

// TestForkSurvivesRecovery: one fork is known from a checkpoint alone, and two only from their
// attach records. A backup has them too.
func TestForkSurvivesRecovery(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", wpd.LogConfig{})
		f.write("a", 5)
		f.fork("a", "old", 35)
		f.delete("a")
		f.collect()
		f.create("b", wpd.LogConfig{})
		f.write("b", 3)
		f.fork("b", "unwritten", 25)
		f.fork("unwritten", "new", 22)
		f.fork("old", "newer", 12)
		f.write("new", 1)
		f.write("newer", 1)

		copied := blobstore.New(keepOpen{blobtest.NewMem()}, blobstore.Options{})
		report, err := node.Backup(f.ctx(), f.Node(0).Node(), node.BackupConfig{ToStore: copied})
		require.NoError(f, err)
		require.Contains(f, report.Logs, backup.Range{Log: "unwritten", First: 1, End: 25})
		f.checkBucket(copied)

		delete(f.logs, "unwritten") // as an empty log, it is in the bucket only from the next checkpoint on
		f.checkBucket(f.bucket())
		f.Kill(0)
		f.Wipe(0)
		r, err := node.OpenRecovery(f.ctx(), node.RecoverConfig{Store: f.bucket(), DataDir: f.Node(0).Dir, Name: f.Node(0).Name})
		require.NoError(f, err)
		done, err := r.Run(f.ctx())
		require.NoError(f, errors.Join(err, r.Close()))
		require.Empty(f, done.Conflicts)
		require.Empty(f, done.Lost)
		f.Start(0)
		f.AwaitReady()
		f.delete("b")
		f.write("old", 1)
		f.write("new", 1)
		f.collect()
		f.check()
		f.checkBucket(f.bucket())
	})
}

// TestForkReportsLoss: damage in entries that only a fork needs is that fork's loss, to its fork point.
func TestForkReportsLoss(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", wpd.LogConfig{})
		f.write("a", 3)
		f.fork("a", "b", 15)
		f.delete("a")
		f.collect()
		f.write("b", 1)
		for _, key := range f.mem.Keys("packs/") {
			if !strings.Contains(key, "index") {
				require.True(f, f.mem.Lose(key))
			}
		}
		requireLoss := func(err error) {
			loss, ok := errors.AsType[*wpd.DataLossError](err)
			require.True(f, ok, "%v", err)
			require.Equal(f, []any{f.logs["b"].ID(), wpd.LSN(1), wpd.LSN(15)}, []any{loss.Log, loss.From, loss.To})
		}
		r, err := f.logs["b"].Reader(f.ctx(), wpd.Earliest)
		require.NoError(f, err)
		_, err = r.NextBatch(f.ctx())
		requireLoss(err)
		own, err := r.NextBatch(f.ctx())
		require.NoError(f, errors.Join(err, r.Close()))
		require.Equal(f, f.logs["b"].entries[14].Data, own[0].Data)

		b, err := offline.Open(f.ctx(), f.bucket(), offline.Options{})
		require.NoError(f, err)
		log, err := b.Find("b")
		require.NoError(f, err)
		var errs []error
		for _, err := range b.Read(f.ctx(), log, offline.ReadOptions{}) {
			errs = append(errs, err)
		}
		require.Len(f, errs, 11)
		requireLoss(errs[0])
		report, err := offline.Verify(f.ctx(), f.bucket(), offline.VerifyOptions{})
		require.NoError(f, err)
		require.Len(f, report.Problems, 1)
		p := report.Problems[0]
		require.Equal(f, []any{"b", wpd.LSN(1), wpd.LSN(15)}, []any{p.Name, p.From, p.To})
	})
}

// TestForkOvertakesOfflineReader: a fork is made and written between the listings of its source's
// chain and its own. Its shared entries are not taken for lost.
func TestForkOvertakesOfflineReader(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("older-chain", wpd.LogConfig{})
		f.write("older-chain", 1)
		f.create("a", wpd.LogConfig{Dedicated: true})
		f.write("a", 1)
		older, err := f.logs["older-chain"].Info(f.ctx())
		require.NoError(f, err)
		slow := blobtest.NewFaults(keepOpen{f.mem})
		held := slow.Add(blobtest.Fault{Kind: blobtest.List, Hang: true, Count: 1, Match: func(op blobtest.Op) bool {
			return op.Key == fragment.ChainPrefix(older.Epoch)
		}})
		reports := make(chan *offline.Report, 1)
		go func() {
			report, err := offline.Verify(f.ctx(), blobstore.New(slow, blobstore.Options{}), offline.VerifyOptions{})
			assert.NoError(f, err)
			reports <- report
		}()
		require.NoError(f, held.Wait(f.ctx(), 1))
		f.write("a", 1)
		log, err := f.logs["a"].Fork(f.ctx(), "b", wpd.ForkOptions{Config: &wpd.LogConfig{}})
		require.NoError(f, err)
		f.forked(f.logs["a"], log, 0)
		f.write("b", 1)
		held.Release()
		report := <-reports
		require.Empty(f, report.Problems)
		require.Equal(f, [2]uint64{3, 40}, [2]uint64{report.Logs, report.Entries})
	})
}

// TestForkCopiesNothing counts a fork's requests to the bucket: it creates no object, and reads only indexes.
func TestForkCopiesNothing(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", wpd.LogConfig{})
		extents := testenv.Pick(3, 20)
		for range extents {
			f.write("a", 5)
			f.Stop(0)
			f.Start(0)
			f.AwaitReady()
		}
		time.Sleep(time.Second)
		require.NoError(f, f.jobs.Hold(f.T.Context()))
		entries := f.faults.Add(blobtest.Fault{Kind: blobtest.Read, Match: func(op blobtest.Op) bool { return !strings.HasPrefix(op.Key, "index/") }})
		creates, reads := f.faults.Count(blobtest.Create), f.faults.Count(blobtest.Read)
		f.fork("a", "b", 0)
		require.Equal(f, creates, f.faults.Count(blobtest.Create))
		require.Zero(f, entries.Hits())
		require.LessOrEqual(f, f.faults.Count(blobtest.Read)-reads, 4, "however many extents there are")
		f.check()
		require.Positive(f, entries.Hits())
	})
}
