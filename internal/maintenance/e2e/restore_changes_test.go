package e2e

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (w *restoreWorld) readStrictly(name string, from wpd.LSN, opts ...wpd.ReadOption) error {
	for _, err := range w.log(name).Read(w.Context(), wpd.From(from), append(opts, wpd.Strict())...) {
		if err != nil {
			return err
		}
	}
	return nil
}

func TestRestoreKeepsTheCleanedPart(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		table := w.create("table", wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true, TombstoneAge: time.Second, DirtyRatio: 0.01}})
		w.append("table", 1)
		inside := time.Now().UnixMicro()
		writer := value(table.Writer(ctx))
		value(writer.AppendBatch(ctx, []wpd.Entry{wpd.Keyed([]byte("gone"), nil), wpd.Tombstone([]byte("gone"))}))
		require.NoError(w, writer.Close())
		w.append("table", 2)
		value(w.Client().RunGC(ctx))
		time.Sleep(2 * time.Second)
		value(w.Client().RunGC(ctx))
		w.append("table", 1)
		w.backUp(0)

		requireCleaned := func(name string) {
			w.Helper()
			cleaning := w.info(name).Cleaning
			require.Equal(w, []wpd.LSN{12, 5}, []wpd.LSN{cleaning.To, cleaning.DroppedTombstone}, name)
			require.ErrorContains(w, errorOf(w.log(name).Fork(ctx, "early", wpd.ForkOptions{At: 11})), "fork it at LSN 12", name)
			early := &logv1.ForkTopicRequest{Source: name, Name: "early", AtMicros: &inside}
			require.ErrorContains(w, errorOf(w.admin.ForkTopic(ctx, early)), "is cleaned by key up to", name)
			require.True(w, errs.Has[*wpd.ReplacedValuesError](w.readStrictly(name, 1, wpd.To(10))), name)
			require.True(w, errs.Has[*wpd.MissedDeletionsError](w.readStrictly(name, 5)), name)
			require.NoError(w, w.readStrictly(name, 1), name)
			require.NoError(w, w.readStrictly(name, 6, wpd.To(12)), name)
			require.Error(w, errorOf(w.log(name).SaveSnapshot(ctx, wpd.Before(5), strings.NewReader(""), wpd.SnapshotOptions{})), name)
		}
		requireCleaned("table")
		w.restore(restore.Config{Name: "table", As: "restored", NoPause: true})
		requireCleaned("restored")
		require.Empty(w, w.restore(restore.Config{Name: "table", As: "restored"}).Missing, "its gaps are those of the backup")
		value(w.log("restored").Fork(ctx, "fork", wpd.ForkOptions{At: 12}))
		requireCleaned("fork")
		require.NoError(w, w.Client().Delete(ctx, "restored"))
		value(w.Client().RestoreTrash(ctx, wpd.TrashRestore{Name: "restored"}))
		requireCleaned("restored")
		w.backUp(0)
		w.restore(restore.Config{Name: "restored", As: "twice"})
		requireCleaned("twice")

		value(w.Client().Service().RunGC(ctx, logservice.EmptyingCycle))
		cleaning := w.info("restored").Cleaning
		require.Equal(w, []wpd.LSN{15, 5}, []wpd.LSN{cleaning.To, cleaning.DroppedTombstone})
		require.True(w, errs.Has[*wpd.MissedDeletionsError](w.readStrictly("restored", 5)), "its own cleaning forgets nothing")
	})
}

func TestRetentionSparesAnUnfinishedRestore(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		w.create("log", wpd.LogConfig{RetentionAge: time.Minute})
		w.append("log", 4)
		want := w.contents("log")
		w.backUp(0)
		third := w.fragments("log")[2]
		for _, as := range []string{"spared", "released", "eaten"} {
			w.interrupt(restore.Config{Name: "log", As: as}, third, 7)
		}
		time.Sleep(2 * time.Minute)
		require.Zero(w, value(w.Client().ResumeRetention(ctx)))
		require.NoError(w, w.log("released").Release(ctx, wpd.RecoveryHold))
		require.True(w, w.restore(restore.Config{Name: "log", As: "released"}).RetentionPaused)
		require.NoError(w, w.log("eaten").Release(ctx, wpd.RecoveryHold))
		value(w.Client().RunGC(ctx))

		w.restore(restore.Config{Name: "log", As: "spared"})
		require.Equal(w, want, w.contents("spared"))
		require.Equal(w, want, w.contents("released"))
		require.ErrorIs(w, w.refusal(restore.Config{Name: "log", As: "eaten"}), restore.ErrTrimmed)

		hang := w.faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: third, Hang: true, Match: func(op blobtest.Op) bool { return op.Offset > 0 }})
		ended := make(chan error)
		go func() { ended <- w.refusal(restore.Config{Name: "log", As: "trimmed"}) }()
		w.Await("the first entries", func() bool {
			log, err := w.Client().Log(ctx, "trimmed")
			return err == nil && value(log.Tail(ctx)) == 7
		})
		require.NoError(w, w.log("trimmed").Release(ctx, wpd.RecoveryHold))
		require.NoError(w, w.log("trimmed").Trim(ctx, 2))
		hang.Release()
		hang.Remove()
		require.ErrorIs(w, <-ended, restore.ErrTrimmed)
		require.True(w, w.info("trimmed").Importing)
	})
}

func TestRestoreAgainTellsWhatIsMissing(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("log", wpd.LogConfig{})
		w.append("log", 4)
		w.backUp(0)
		c := restore.Config{Name: "log", As: "trimmed"}
		w.restore(c)
		require.Empty(w, w.restore(c).Missing)
		require.NoError(w, w.log("trimmed").Trim(w.Context(), 5))
		for _, c.DryRun = range []bool{true, false} {
			r := w.restore(c)
			require.Equal(w, []restore.Range{{Log: "trimmed", First: 5, End: 13}}, r.Logs)
			require.Equal(w, restore.Range{Log: "trimmed", First: 1, End: 5}, r.Missing[0].Range)
		}

		object := w.fragments("log")[1]
		intact, _ := w.copied.Object(object)
		damaged := slices.Clone(intact)
		damaged[fragment.HeadLen+110]++ // in the entries
		w.copied.Put(object, damaged)
		w.restore(restore.Config{Name: "log", As: "skipped", SkipLost: true})
		c.As = "skipped"
		require.Equal(w, restore.Range{Log: "skipped", First: 4, End: 7}, w.restore(c).Missing[0].Range)
		w.copied.Put(object, intact)
		require.Contains(w, w.restore(c).Missing[0].Reason, "9 of their 12 entries")

		require.NoError(w, w.Client().Delete(w.Context(), "log"))
		w.backUp(0)
		missing, ok := errors.AsType[*restore.NotInRunError](w.refusal(restore.Config{Name: "log"}))
		require.True(w, ok && missing.InTrash)
	})
}

func TestRestoreIntoAStatelessNode(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("log", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		w.append("log", 1)
		w.backUp(0)
		n := value(node.Open(w.Context(), node.Config{Store: blobstore.New(blobtest.NewMem(), blobstore.Options{}), Stateless: true}))
		defer func() { require.NoError(w, n.Close()) }()
		r := value(restore.Run(w.Context(), restore.Config{Name: "log", Copy: blobstore.New(w.faults, blobstore.Options{}), Client: n.Client()}))
		require.Contains(w, r.Notes[0], "has durability bucket now")
		info := value(value(n.Client().Log(w.Context(), "log")).Info(w.Context()))
		require.Equal(w, wpd.DurabilityBucket, info.Config.Durability)
		require.EqualValues(w, 4, info.Tail)
	})
}
