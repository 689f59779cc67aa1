package node_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

func (b *statelessBucket) tryRecover(ctx context.Context, c node.RecoverConfig) (*adopt.Report, error) {
	b.t.Helper()
	r, err := node.OpenRecovery(ctx, c)
	require.NoError(b.t, err)
	defer func() { require.NoError(b.t, r.Close()) }()
	_, err = r.Look(ctx)
	require.NoError(b.t, err)
	return r.Run(ctx)
}

// recover runs a recovery, and makes later starts continue from it.
func (b *statelessBucket) recover(c node.RecoverConfig) *adopt.Report {
	b.t.Helper()
	c.Store = b.direct()
	report, err := b.tryRecover(b.t.Context(), c)
	require.NoError(b.t, err)
	require.Empty(b.t, report.Conflicts)
	require.Empty(b.t, report.Lost)
	if c.Stateless {
		c.DataDir = ""
	}
	b.useDir(c.DataDir)
	return report
}

// The instance commits after the recovery has looked, and is idle from then on.
func TestRecoveryFencesStatelessInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		old := b.start()
		old.fillMetadata(t)
		r, err := node.OpenRecovery(ctx, node.RecoverConfig{Store: b.direct(), Stateless: true})
		require.NoError(t, err)
		_, err = r.Look(ctx)
		require.NoError(t, err)
		_, err = old.Client().Create(ctx, "late", wpd.LogConfig{})
		require.NoError(t, err)
		report, err := r.Run(ctx)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.Equal(t, "records", report.Base)
		require.Empty(t, report.MetadataDamage)
		_, err = old.Client().Create(ctx, "too-late", wpd.LogConfig{})
		require.Error(t, err)
		<-old.Done()
		require.NoError(t, old.Close())

		in := b.start()
		in.requireFilled(t, wpd.TokenSuspended)
		require.Empty(t, in.get(t, "late"))
		require.NoError(t, in.Close())
		b.requireWhole()
	})
}

func TestRecoveryRepairsRecords(t *testing.T) {
	damages := map[string]func(b *statelessBucket, records []string) string{
		"missing": func(b *statelessBucket, records []string) string {
			b.mem.Lose(records[len(records)-2])
			return records[len(records)-2]
		},
		"the last is damaged": func(b *statelessBucket, records []string) string {
			b.mem.Put(records[len(records)-1], []byte("damaged"))
			return records[len(records)-1]
		},
	}
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := newStatelessBucket(t)
				b.config.Log.ScrubInterval = 10 * time.Second
				old := b.start()
				old.put(t, "a", "1")
				old.put(t, "b", "2")
				key := damage(b, b.mem.Keys(metalog.Prefix))
				require.ErrorIs(t, b.open(b.connect()), fragment.ErrCorrupt)
				problems := b.verify().Problems
				require.Len(t, problems, 1)
				require.Equal(t, key, problems[0].Object)
				for old.Logs().Scrub().Passes == 0 {
					time.Sleep(time.Second)
				}
				require.Equal(t, key, old.Logs().Scrub().Problems[0].Object)

				report := b.recover(node.RecoverConfig{Stateless: true})
				require.Contains(t, report.MetadataDamage, key)
				<-old.Done()
				require.NoError(t, old.Close())
				in := b.start()
				in.put(t, "b", "3")
				require.Equal(t, []string{"1"}, in.get(t, "a"))
				require.Equal(t, []string{"2", "3"}, in.get(t, "b"))
				require.NoError(t, in.Close())
				b.requireWhole()
			})
		})
	}
}

func TestLostLastRecordsAreNoticed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		b.config.Log.ScrubInterval = time.Minute
		b.config.GC.Interval = -1
		in := b.writer()
		in.put(t, "a", "1")
		attached := slices.Max(b.mem.Keys(metalog.Prefix))
		_, err := in.Client().Create(ctx, "empty", wpd.LogConfig{})
		require.NoError(t, err)
		created := slices.Max(b.mem.Keys(metalog.Prefix))

		b.lose(created) // it has left no trace in a chain, so only the node knows it
		report, err := in.Verify(ctx, func(_, _ uint64) {})
		require.NoError(t, err)
		require.Contains(t, string(report), created)
		for in.Logs().Scrub().Passes == 0 {
			time.Sleep(time.Second)
		}
		require.Len(t, in.Logs().Scrub().Problems, 1)
		require.Equal(t, created, in.Logs().Scrub().Problems[0].Object)

		b.lose(attached)
		problems := b.verify().Problems
		require.Len(t, problems, 1)
		require.Equal(t, attached, problems[0].Object)

		_, err = in.Client().RunGC(ctx)
		require.NoError(t, err)
		b.requireWhole()
	})
}

func TestLossOfAllRecordsIsNoticed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.config.GC.Interval = -1
		guards := fragment.IndexPrefix(checkpoint.GuardEpoch) // with one, a recovery needs a checkpoint
		for _, name := range []string{"first", "second"} {    // incarnation
			in := b.start()
			in.put(t, name, "1")
			in.kill()
			b.requireWhole()
			for _, prefix := range []string{metalog.Prefix, checkpoint.InterimPrefix, checkpoint.Prefix, checkpoint.PartsPrefix, guards} {
				for _, key := range b.mem.Keys(prefix) {
					b.lose(key)
				}
			}
			problems := b.verify().Problems
			require.Len(t, problems, 1, name)
			require.Equal(t, metalog.Prefix, problems[0].Object)
			require.Contains(t, problems[0].Detail, "wpd cluster recover --stateless")

			b.recover(node.RecoverConfig{Stateless: true})
			b.requireWhole()
		}
	})
}

// This is the repair that the scrub advises.
func TestCheckpointReplacesDamagedRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		in.put(t, "a", "1")
		records := b.mem.Keys(metalog.Prefix)
		b.mem.Put(records[len(records)-1], []byte("damaged"))
		require.NotEmpty(t, b.verify().Problems)
		_, err := in.Client().RunGC(t.Context())
		require.NoError(t, err)
		in.kill()
		b.requireWhole()
		in = b.start()
		require.Equal(t, []string{"1"}, in.get(t, "a"))
		require.NoError(t, in.Close())
	})
}

func TestStatelessBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		copied := newStatelessBucket(t)
		var entries []string
		for _, entry := range []string{"1", "2", "3"} {
			in := b.start()
			if entries == nil {
				in.fillMetadata(t)
			} else {
				in.collectAll(t)
			}
			in.put(t, "starts", entry)
			entries = append(entries, entry)
			report, err := node.Backup(t.Context(), in.Node, node.BackupConfig{ToStore: copied.direct(), Keep: node.BackupKeepNone})
			require.NoError(t, err)
			require.True(t, report.OneMoment, report.OneMomentFailure)
			in.kill()
		}
		copied.requireWhole()
		before := copied.mem.Keys("")
		require.ErrorIs(t, copied.open(copied.connect()), node.ErrBackupCopy)
		require.ErrorIs(t, copied.tryConvert(t.TempDir(), false), node.ErrBackupCopy)
		require.Equal(t, before, copied.mem.Keys(""))

		for _, dir := range []string{"", t.TempDir()} {
			restored := newStatelessBucket(t)
			restored.mem = copied.mem.Clone()
			c := node.RecoverConfig{DataDir: dir, Stateless: dir == ""}

			cut := restored.connect()
			claim := cut.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.IncarnationsPrefix(), Hang: true})
			c.Store = cut.store
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, err := restored.tryRecover(ctx, c)
			cancel()
			require.Error(t, err)
			require.NotZero(t, claim.Hits())
			require.ErrorIs(t, restored.open(restored.connect()), node.ErrBackupCopy, "the recovery was cut off before its claim")
			require.True(t, errs.Has[*cluster.ConversionError](restored.tryConvert(t.TempDir(), false)))

			restored.recover(c)
			in := restored.start()
			in.requireFilled(t, wpd.TokenSuspended)
			require.Equal(t, entries, in.get(t, "starts"))
			require.NoError(t, in.Close())
			restored.requireWhole()
		}
	})
}

// A copy on another server has the original's name, incarnation and boots.
func TestStatelessCloneDoesNotContinueBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, target := newStatelessBucket(t), newStatelessBucket(t)
		backUpFrom := func(url string) error {
			in := b.start()
			defer in.kill()
			boots := b.mem.Keys(fragment.NodesPrefix())
			key := boots[len(boots)-1]
			boot, _ := b.mem.Object(key)
			b.mem.Put(key, regexp.MustCompile(`"process":\{[^}]*\}`).ReplaceAll(boot, fmt.Appendf(nil, `"process":{"bucket":%q}`, url)))
			_, err := node.Backup(t.Context(), in.Node, node.BackupConfig{ToStore: target.direct()})
			return err
		}
		require.NoError(t, backUpFrom("s3://wal"))
		require.NoError(t, backUpFrom("s3://wal"))
		require.ErrorContains(t, backUpFrom("s3://wal?endpoint=http://other"), "may be a clone")
	})
}

func TestOfflineReadsUseRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		orders := in.put(t, "orders", "a", "b", "c")
		in.put(t, "deleted", "x")
		in.collectAll(t)
		checkpoints := b.mem.Keys(checkpoint.Prefix)
		require.NoError(t, orders.Trim(t.Context(), 3))
		require.NoError(t, in.Client().Delete(t.Context(), "deleted"))
		in.kill()
		require.Equal(t, checkpoints, b.mem.Keys(checkpoint.Prefix))

		opened, err := offline.Open(t.Context(), b.direct(), offline.Options{})
		require.NoError(t, err)
		logs := opened.Logs()
		require.Len(t, logs, 1)
		require.EqualValues(t, 3, logs[0].First)
	})
}

func TestFencesAreNoGarbage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		for range 3 {
			b.start().kill()
		}
		in := b.start()
		in.collectAll(t)
		in.put(t, "a", "1")
		var planned []string
		plan, err := in.Client().PlanGC(t.Context(), func(g wpd.Garbage) error {
			planned = append(planned, g.Key)
			return nil
		})
		require.NoError(t, err)
		fences := 0
		for _, key := range b.mem.Keys(metalog.Prefix) {
			object, _ := b.mem.Object(key)
			head, err := metalog.DecodeHead(key, object)
			require.NoError(t, err)
			require.Equal(t, !head.Fence, slices.Contains(planned, key), key)
			if head.Fence {
				fences++
			}
		}
		require.Equal(t, 4, fences)
		usage, err := in.Client().Usage(t.Context(), "")
		require.NoError(t, err)
		require.Less(t, usage.ReclaimableObjects, plan.Objects, "it leaves out the checkpoints that are only renewed, and adds no fence")
		require.NoError(t, in.Close())
	})
}
