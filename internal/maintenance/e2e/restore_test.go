package e2e

import (
	"bytes"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/testcluster"
)

// The log is an encrypted fork from inside a batch, of a log that was cleaned, compacted and deleted.
func TestRestoreKeepsALog(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		config := wpd.LogConfig{
			EntryBytesMax: 64 << 10, Dedicated: true, Zone: "a", RetentionAge: time.Hour, RetentionBytes: 1 << 30, Durability: wpd.DurabilityJournal,
			ContentType: "text/plain", Encrypt: true, ProducerExpiry: time.Hour, TTL: time.Hour,
			Compaction: wpd.Compaction{Enabled: true, TombstoneAge: time.Minute, MinLag: time.Microsecond, MaxLag: time.Hour, DirtyRatio: 0.1},
		}
		for field, v := range reflect.ValueOf(config).Fields() {
			require.False(w, v.IsZero(), "a restore must keep %s too", field.Name)
		}
		source := w.create("source", config)
		w.append("source", 4)
		value(w.Client().RunGC(ctx))
		w.append("source", 2)
		log := value(source.Fork(ctx, "a/log", wpd.ForkOptions{At: 17}))
		require.NoError(w, log.Configure(ctx, func(c *wpd.LogConfig) { c.TTL = config.TTL })) // a fork gets none
		require.NoError(w, w.Client().Delete(ctx, "source"))
		w.append("a/log", 2)
		large := bytes.Repeat([]byte("large "), 30_000)
		writer := value(w.create("values", wpd.LogConfig{EntryBytesMax: 64 << 10}).Writer(ctx)) // a cleaned log takes none
		largeAt := value(writer.AppendValue(ctx, bytes.NewReader(large), nil))
		require.NoError(w, writer.Close())
		value(log.SaveSnapshot(ctx, wpd.Before(18), strings.NewReader(""), wpd.SnapshotOptions{}))
		value(log.SaveSnapshot(ctx, wpd.Before(20), bytes.NewReader(large), wpd.SnapshotOptions{Keep: 2, Metadata: "term 7\xff"}))
		value(log.Hold(ctx, "audit", 15))
		value(log.SetCursor(ctx, "billing", wpd.From(19)))
		value(log.HoldCursor(ctx, "billing", true))
		want, wantInfo := w.contents("a/log"), w.info("a/log")
		require.NotZero(w, wantInfo.Cleaning.To)
		require.Equal(w, config.TTL, wantInfo.Config.TTL)
		w.backUp(0)
		w.append("a/log", 1)

		c := restore.Config{Name: "a/log", As: "b", Cursors: true}
		require.ErrorIs(w, w.refusal(c), keys.ErrNoStore)
		c.Keys = w.keys()
		c.DryRun = true
		preview := w.restore(c)
		require.ErrorIs(w, errorOf(w.Client().Log(ctx, "b")), wpd.ErrNotFound)
		c.DryRun = false
		r := w.restore(c)
		require.Equal(w, []restore.Range{{Log: "b", First: want.first, End: want.tail}}, r.Logs)
		preview.DryRun, preview.Bytes = false, r.Bytes
		require.Equal(w, r, preview)

		require.Equal(w, want, w.contents("b"))
		info, restored := w.info("b"), w.log("b")
		require.Equal(w, wantInfo.Config, info.Config)
		require.NotContains(w, wantInfo.Keys, info.Keys[0])
		require.Contains(w, info.Holds, wpd.Hold{Name: "audit", From: 15})
		w.restore(restore.Config{Name: "values", As: "c"})
		require.Equal(w, large, value(io.ReadAll(value(w.log("c").OpenValue(ctx, largeAt)))))
		require.Len(w, info.Snapshots, 2)
		require.Equal(w, "term 7\xff", info.Snapshots[1].Metadata)
		snapshot := value(restored.OpenSnapshot(ctx))
		require.EqualValues(w, 20, snapshot.Info().Next)
		require.Equal(w, large, value(io.ReadAll(snapshot)))
		require.NoError(w, snapshot.Close())
		cursor := value(restored.Cursor(ctx, "billing"))
		require.EqualValues(w, 19, cursor.Next)
		require.True(w, cursor.Hold)

		require.True(w, w.restore(c).Existed)
		w.append("b", 1)
		require.Equal(w, want.tail+3, w.info("b").Tail)
		c.Cursors = false
		require.ErrorIs(w, w.refusal(c), wpd.ErrExists)
		c.As = ""
		require.ErrorIs(w, w.refusal(c), wpd.ErrExists)
	}, testcluster.WithEncryption())
}

func TestRestorePausesRetention(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("limited", wpd.LogConfig{RetentionAge: time.Second})
		w.create("unlimited", wpd.LogConfig{})
		w.append("limited", 2)
		w.append("unlimited", 2)
		require.NoError(w, w.log("unlimited").Trim(w.Context(), 3))
		want := w.contents("limited")
		w.backUp(0)
		time.Sleep(2 * time.Second)

		require.True(w, w.restore(restore.Config{Name: "limited", As: "held"}).RetentionPaused)
		require.False(w, w.restore(restore.Config{Name: "limited", As: "free", NoPause: true}).RetentionPaused)
		require.False(w, w.restore(restore.Config{Name: "unlimited", As: "plain"}).RetentionPaused)
		value(w.Client().RunGC(w.Context()))
		require.Equal(w, want, w.contents("held"))
		require.Equal(w, w.contents("unlimited"), w.contents("plain"))
		require.Empty(w, w.contents("free").entries)

		require.Equal(w, 1, value(w.Client().ResumeRetention(w.Context())))
		value(w.Client().RunGC(w.Context()))
		require.Equal(w, contents{first: 7, tail: 7}, w.contents("held"))
	})
}
