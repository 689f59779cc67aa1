package e2e

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// drill is the new bucket and the data directory of a recovery from the world's backup.
type drill struct {
	*backupWorld
	mem  *blobtest.Mem
	home *testcluster.World
}

func (w *backupWorld) newDrill(stateless bool) *drill {
	d := &drill{backupWorld: w, mem: blobtest.NewMem()}
	d.home = homeOn(w.T, d.mem)
	if stateless {
		d.home.Dir = ""
		d.home.Config.Stateless = true
	}
	return d
}

// keepRun makes a backup that stays for a day.
func (w *backupWorld) keepRun() *backup.Report {
	time.Sleep(time.Minute)
	c := w.config(w.source, w.target)
	c.Keep = 24 * time.Hour
	r, err := backup.Run(w.Context(), c)
	require.NoError(w, err)
	return r
}

func isWrite(op blobtest.Op) bool { return op.Kind == blobtest.Create || op.Kind == blobtest.Delete }

// from fails the test if the backup gets a write.
func (d *drill) from(at time.Time) node.RecoverConfig {
	watched := blobtest.NewFaults(d.target)
	watched.Hook(func(_ context.Context, op blobtest.Op) error {
		if isWrite(op) {
			d.Errorf("the backup gets a %s of %s", op.Kind, op.Key)
		}
		return nil
	})
	return node.RecoverConfig{FromStore: open(watched), At: at, Store: open(d.mem), DataDir: d.home.Dir, Stateless: d.home.Dir == ""}
}

func recoverWith(ctx context.Context, c node.RecoverConfig) (_ *recovery.RecoveredBackup, err error) {
	r, err := node.OpenRecovery(ctx, c)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if _, err := r.Look(ctx); err != nil {
		return nil, err
	}
	if _, err := r.Run(ctx); err != nil {
		return nil, err
	}
	return r.Backup(), nil
}

func (d *drill) recover(at time.Time) *recovery.RecoveredBackup {
	d.Helper()
	b, err := recoverWith(d.Context(), d.from(at))
	require.NoError(d, err)
	return b
}

// requireRefused checks that a recovery fails without a change of the new bucket.
func (d *drill) requireRefused(c node.RecoverConfig, says string) {
	d.Helper()
	before := objects(d.mem)
	_, err := recoverWith(d.Context(), c)
	require.ErrorIs(d, err, api.ErrInvalid)
	require.ErrorContains(d, err, says)
	require.Equal(d, before, objects(d.mem))
}

// requireServes starts the node, which must have exactly the entries of a run, and go on behind them.
func (d *drill) requireServes(want *backup.Report) {
	d.Helper()
	p, err := d.home.Start(d.Context())
	require.NoError(d, err)
	defer p.Crash()
	var got []backup.Range
	for info, err := range p.Client().Logs(d.Context(), "") {
		require.NoError(d, err)
		l, err := p.Client().Log(d.Context(), info.Name)
		require.NoError(d, err)
		r := backup.Range{Log: info.Name, First: info.First, End: info.First}
		for e, err := range l.Read(d.Context(), wpd.Earliest) {
			require.NoError(d, err)
			require.Equal(d, entry(info.Name, r.End), string(e.Data))
			r.End++
		}
		got = append(got, r)
		appendTo(d.T, l, r.End, 1)
	}
	require.Equal(d, want.Logs, got)
	require.NoError(d, p.Stop())
	requireWhole(d.T, d.mem)
}

func TestRecoveryOfEachRunIntoAnotherBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 10)
		w.append("trimmed", 3)
		w.appendTail("a", 2)
		runs := []*backup.Report{w.keepRun()}
		w.append("a", 10)
		require.NoError(t, w.log("a").Trim(t.Context(), 20))
		require.NoError(t, w.log("trimmed").Trim(t.Context(), 4))
		w.restart()
		w.collect()
		runs = append(runs, w.keepRun())
		w.append("later", 3)
		runs = append(runs, w.keepRun())

		origins := map[string]bool{"": true}
		for i, run := range runs {
			for _, stateless := range []bool{false, true} {
				d := w.newDrill(stateless)
				b := d.recover(run.Began.Add(time.Second))
				require.Equal(t, run.RaftIndex, b.Run.RaftIndex)
				require.NotZero(t, b.CopiedObjects)
				require.Zero(t, b.DamagedTotal)
				var all strings.Builder
				for _, content := range objects(d.mem) {
					all.WriteString(content)
				}
				require.Equal(t, i == 0, strings.Contains(all.String(), entry("trimmed", 1)), "only the first run needs it")
				require.Equal(t, i == 2, strings.Contains(all.String(), entry("later", 1)), "only the last run needs it")

				// The key store tells a cluster from its copies by this.
				origin, err := backup.Origin(t.Context(), open(d.mem))
				require.NoError(t, err)
				require.False(t, origins[origin])
				origins[origin] = true

				d.requireServes(run)
				d.requireRefused(d.from(run.Began.Add(time.Second)), "a node has started on it")
			}
		}
		w.keepRun() // the copy is still a backup
	})
}

func TestRecoveryIntoAnotherBucketKilledAtEveryWrite(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		// No attempt may ask for the original's journals.
		_, err := w.proc.Client().Create(t.Context(), "journaled", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		w.append("journaled", 1)
		w.append("a", 2)
		w.appendTail("a", 1)
		run := w.keepRun()
		whole := w.newDrill(true).recover(time.Time{}).CopiedObjects
		var halfFilled, resumed, takenOver int
		for survive := int64(1); ; survive++ {
			d := w.newDrill(survive%2 == 0)
			ctx, kill := context.WithCancel(t.Context())
			var writes atomic.Int64
			dying := blobtest.NewFaults(d.mem)
			dying.Hook(func(_ context.Context, op blobtest.Op) error {
				if isWrite(op) && !strings.HasPrefix(op.Key, "probe/") && writes.Add(1) > survive {
					kill()
					return blobtest.ErrFault
				}
				return nil
			})
			c := d.from(time.Time{})
			c.Store = open(dying)
			_, err := recoverWith(ctx, c)
			kill()
			if err == nil {
				break
			}
			require.Greater(t, writes.Load(), survive, "%v", err)

			if isCopy, _ := backup.IsCopy(t.Context(), open(d.mem)); isCopy { // an error makes halfFilled stay 0
				halfFilled++
				_, err := d.home.Start(t.Context())
				require.ErrorIs(t, err, node.ErrBackupCopy)
				d.requireRefused(node.RecoverConfig{Store: open(d.mem), Stateless: true}, "--from again")
				_, err = w.try(d.mem)
				require.ErrorContains(t, err, "a recovery that has not ended")
			}
			switch b := d.recover(time.Time{}); {
			case b.CopiedObjects == 0:
				takenOver++
			case b.CopiedObjects < whole:
				resumed++
			}
			d.requireServes(run)
		}
		require.NotZero(t, halfFilled)
		require.NotZero(t, resumed)
		require.NotZero(t, takenOver)
	})
}

func TestBackupDeletesTheRunThatIsBeingRecovered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 10)
		w.backUp()
		d := w.newDrill(false)
		slow := blobtest.NewFaults(d.mem)
		held := slow.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "index/", Hang: true})
		c := d.from(time.Time{})
		c.Store = open(slow)
		failed := make(chan error, 1)
		go func() {
			_, err := recoverWith(t.Context(), c)
			failed <- err
		}()
		for held.Hits() == 0 {
			time.Sleep(time.Millisecond)
		}
		var last *backup.Report
		for range 3 {
			w.append("a", 3)
			require.NoError(t, w.log("a").Trim(t.Context(), w.ends["a"]-1))
			w.collect()
			last = w.backUp()
		}
		slow.Clear()
		require.ErrorIs(t, <-failed, backup.ErrRunGone)
		d.recover(time.Time{})
		d.requireServes(last)
	})
}

func TestInterruptedRecoveryGoesOnWithAnEarlierRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		first := w.keepRun()
		w.append("a", 3)
		w.restart()
		w.append("b", 3)
		w.keepRun()

		d := w.newDrill(false)
		cut := blobtest.NewFaults(d.mem)
		lastStep := cut.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "backup/records/", Skip: 1, Hang: true})
		c := d.from(time.Time{})
		c.Store = open(cut)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := recoverWith(ctx, c)
		require.Error(t, err)
		require.NotZero(t, lastStep.Hits())

		d.recover(first.Began)
		d.requireRefused(d.from(time.Time{}), "already has all of")
		d.requireServes(first)
	})
}

func TestRecoveryReportsDamageOfTheBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		w.backUp()
		key := holding(t, w.target, fragment.ChainsPrefix(), "a", 2)
		flip(t, w.target, key, entry("a", 2))
		b := w.newDrill(false).recover(time.Time{})
		require.EqualValues(t, 1, b.DamagedTotal)
		require.Equal(t, key, b.Damaged[0].Object)
		require.Equal(t, []backup.Range{{Log: "a", First: 2, End: 3}}, b.Damaged[0].Ranges)
	})
}

func TestRefusalsOfARecoveryFromABackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		run := w.keepRun()
		require.NoError(t, w.proc.Stop())
		into := func(mem *blobtest.Mem) *drill {
			d := w.newDrill(false)
			d.mem = mem
			return d
		}
		foreign := blobtest.NewMem()
		foreign.Put("photo", []byte("x"))
		for says, mem := range map[string]*blobtest.Mem{"is not empty": foreign, "holds a backup": w.target} {
			d := into(mem)
			d.requireRefused(d.from(time.Time{}), says)
		}

		d := into(w.target)
		c := d.from(time.Time{})
		c.Store = open(inside{w.target, "drill/"})
		d.requireRefused(c, "lies inside it")
		dir := t.TempDir()
		d.requireRefused(node.RecoverConfig{From: "file://" + dir, Bucket: "file://" + dir + "/drill", Stateless: true}, "lies inside it")
		require.NoDirExists(t, filepath.Join(dir, "drill"))
		d.requireRefused(node.RecoverConfig{Store: open(w.target), Stateless: true}, "keeps a history")
		d.requireRefused(node.RecoverConfig{Store: open(w.target), Stateless: true, At: run.Began}, "--from COPY")

		d = w.newDrill(false)
		c = d.from(time.Time{})
		c.DataDir = w.home.Dir
		d.requireRefused(c, "needs a new one")
		c = d.from(time.Time{})
		c.FromStore = open(w.source)
		d.requireRefused(c, "no copy made by wpd backup")
		_, err := recoverWith(t.Context(), d.from(run.Began.Add(-time.Second)))
		require.ErrorIs(t, err, backup.ErrNoRun)
		w.start() // the original's data directory is unharmed
	})
}

func TestRecoveryInPlaceFailsWithoutWriteAccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		w.backUp()
		readOnly := blobtest.NewFaults(w.target)
		denied := readOnly.Add(blobtest.Fault{Match: isWrite, Before: fs.ErrPermission})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := recoverWith(ctx, node.RecoverConfig{Store: blobstore.New(readOnly, blobstore.Options{}), Stateless: true})
		require.ErrorAs(t, err, new(*node.BucketError))
		require.ErrorContains(t, err, "--from COPY")
		require.NotZero(t, denied.Hits())
		require.NoError(t, ctx.Err())
	})
}
