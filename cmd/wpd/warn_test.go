package main

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func TestDryRunsFailAtAReadOnlyInstance(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		bucket := connect.FileURL(t.TempDir())
		copied := filepath.Join(t.TempDir(), "copy")
		writer := base.Serve(node.Config{Bucket: bucket, Stateless: true})
		writer.OK("log", "create", "a")
		writer.OK("backup", "--to", copied)
		reader := base.Serve(node.Config{Bucket: bucket, ReadOnly: true})
		for _, args := range [][]string{{"restore", "a", "--from", copied, "--as", "b"}, {"trash", "window", "2d"}} {
			require.Contains(t, reader.Fails(exit.Conflict, args...), "read-only")
			require.Contains(t, reader.Fails(exit.Conflict, append(args, "--dry-run")...), "read-only")
			writer.OK(append(args, "--dry-run")...)
		}
	})
}

func TestWarnsOfCompactionThatCleansSooner(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := base.Serve(node.Config{Bucket: "mem://"})
		w.OK("topic", "create", "t", "--compact", "--compact-min-lag", "30d")
		w.OK("topic", "append", "t", "--key-separator", "=", clitest.InputFile(t, "a=1\na=2\na=3\n"))
		for i, step := range []struct{ args, cause string }{
			{"topic set t --compact-min-lag 20d", "a minimum compaction lag of 20 days"},
			{"log set t --compact-min-lag 10d", "a minimum compaction lag of 10 days"},
			{"log set t --tombstone-age 2h", "a tombstone age of 2 hours"}, // the default is a day
			{"topic set t --config delete.retention.ms=3600000", "a tombstone age of 1 hour"},
			{"topic set t --delete-config min.compaction.lag.ms", "no minimum compaction lag"},
		} {
			said := w.Said(strings.Fields(step.args)...)
			require.Contains(t, said, "with "+step.cause+", this releases up to 3 ")
			require.Contains(t, said, "undo: within 1 day")
			require.NotContains(t, said, "permanently")
			require.Len(t, trashed(w), i+1)
		}
		require.NotContains(t, w.Said("topic", "set", "t", "--delete-config", "delete.retention.ms", "--compact-min-lag", "1d"), "releases")
		require.NotContains(t, w.Said("topic", "set", "t", "--config", "cleanup.policy=delete", "--retention-age", "1d"), "permanently")
		require.Len(t, trashed(w), 6)
		w.OK("trash", "window", "off", "--yes")
		require.Contains(t, w.Said("topic", "set", "t", "--retention-age", "1h"), "will be trimmed permanently")
	})
}

func TestWarnsOfWhatAnErasureDestroys(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := base.Serve(node.Config{Bucket: "mem://", Encryption: node.EncryptionConfig{KeyStore: "mem://", MasterKey: []byte(strings.Repeat("k", 32))}})
		createAndDelete(w, "unrelated")
		w.OK("log", "create", "a", "--encrypt")
		w.AppendNumbers("a", 1, 3)
		w.OK("log", "delete", "a", "--yes")
		w.OK("trash", "restore", "a")
		w.OK("log", "fork", "a", "fork")
		w.AppendNumbers("fork", 4, 2)
		w.OK("log", "delete", "fork", "--yes")
		w.OK("trash", "restore", "fork")
		require.Contains(t, w.OK("log", "delete", "fork", "--erase", "--dry-run"), "The entries before LSN 4 are shared")
		w.OK("log", "delete", "fork", "--yes")

		loses := fmt.Sprintf("he trash loses item %d of fork for ever: it needs the key\n", trashItems(w, "fork")[0].ID)
		require.Contains(t, w.OK("topic", "delete", "a", "--erase", "--dry-run"), loses)
		require.Len(t, clitest.ObjectOf[warn.Report](w, "log", "delete", "a", "--erase", "--dry-run").Purged, 1)
		said := w.Said("log", "delete", "a", "--erase", "--yes")
		require.Contains(t, said, loses)
		require.NotContains(t, said, "not erased", "the restored log has taken over the key")
		require.Equal(t, []string{"unrelated"}, trashed(w))
	})
}

func TestWarnsOfItemsThatMakeRoom(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := base.Serve(node.Config{Bucket: "mem://"})
		admin := w.Admin()
		w.OK("log", "create", "a")
		require.NotContains(t, w.OK("log", "delete", "a", "--dry-run"), "loses")
		for range fsm.TrashOwnerLogsMax / fsm.PartitionsMax {
			topic, err := admin.CreateTopic(t.Context(), &logv1.CreateTopicRequest{Name: "wide", Partitions: fsm.PartitionsMax})
			require.NoError(t, err)
			require.NoError(t, admin.DeleteTopic(t.Context(), "wide", topic.GetId()))
		}
		oldest := trashItems(w)[0].ID
		loses := fmt.Sprintf("he trash loses item %d of wide for ever: this token's share of the trash is full\n", oldest)
		require.Contains(t, w.OK("log", "delete", "a", "--dry-run"), loses)
		require.Contains(t, w.Said("log", "delete", "a", "--yes"), loses)
		require.Greater(t, trashItems(w)[0].ID, oldest)
	})
}

// fillableStore refuses creates as a full disk does.
type fillableStore struct {
	blobstore.Raw
	full atomic.Bool
}

func (s *fillableStore) Create(ctx context.Context, key string, parts [][]byte) error {
	if s.full.Load() {
		return syscall.ENOSPC
	}
	return s.Raw.Create(ctx, key, parts)
}

func TestWarnsOfNoUndoOnAFullDisk(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		memory, err := drivers.Open(t.Context(), "mem://", blobstore.Options{})
		require.NoError(t, err)
		disk := &fillableStore{Raw: memory.Raw()}
		store := blobstore.New(disk, blobstore.Options{})
		t.Cleanup(func() { require.NoError(t, store.Close()) })
		w := base.Serve(node.Config{Store: store})
		w.OK("log", "create", "a")
		require.Contains(t, w.OK("log", "delete", "a", "--dry-run"), "can be undone")

		filler, err := w.Node.Client().Create(t.Context(), "filler", wpd.LogConfig{})
		require.NoError(t, err)
		writer, err := filler.Writer(t.Context())
		require.NoError(t, err)
		disk.full.Store(true)
		var appending sync.WaitGroup
		appending.Go(func() {
			_, _ = writer.Append(t.Context(), []byte("1")) // it only has to meet the full disk
			_ = writer.Close()                             // likewise
		})
		defer appending.Wait()
		defer disk.full.Store(false)
		var plan string
		require.Eventually(t, func() bool {
			_, plan, _ = w.Run("log", "delete", "a", "--dry-run")
			return strings.Contains(plan, "the bucket's disk is full")
		}, time.Minute, 20*time.Millisecond)
		require.NotContains(t, plan, "can be undone")
	})
}

// contentsOf returns all files below a directory, by their paths.
func contentsOf(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	}))
	return files
}

func TestEmbeddedDryRunWritesNothing(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		w := base.NewEmbedded(dir)
		require.Contains(t, w.Fails(exit.NotFound, "log", "delete", "a", "--dry-run"), `"a"`)
		require.Empty(t, contentsOf(t, dir))

		w.OK("append", "a", clitest.InputFile(t, "1\n2\n"), "--create")
		before := contentsOf(t, dir)
		for _, args := range []string{"log delete a", "topic set a --retention-age 1us"} {
			require.Regexp(t, `(?s) 2 (entries|records) .*nothing was changed`, w.OK(strings.Fields(args+" --dry-run")...))
		}
		require.Contains(t, w.Said("group", "reset", "g", "--topic", "a", "--to", "latest", "--dry-run"), "nothing was changed")
		require.Equal(t, before, contentsOf(t, dir))

		master := filepath.Join(t.TempDir(), "master.key")
		base.OK("key", "generate", master)
		plan := w.OK("log", "delete", "a", "--dry-run", "--key-store", connect.FileURL(t.TempDir()), "--master-key-file", master)
		require.Contains(t, plan, "Dry run: nothing was changed")
		require.Equal(t, before, contentsOf(t, dir))
	})
}

func TestTrashCallsAreLoggedWithTheirCaller(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		file, err := os.Create(filepath.Join(t.TempDir(), "log"))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, file.Close()) })
		w := base.Serve(node.Config{Bucket: "mem://", Logger: slog.New(slog.NewTextHandler(file, nil))})
		createAndDelete(w, "restored", "purged", "collected")
		for _, args := range []string{"trash restore restored --as b", "trash purge purged --yes", "trash window 2d", "gc run --wait --keep-trash=false"} {
			w.OK(strings.Fields(args)...)
		}
		logged, err := os.ReadFile(file.Name())
		require.NoError(t, err)
		for _, line := range []string{
			`"restored an item of the trash" name=restored item=\d+ as=b`,
			`"removed an item from the trash" name=purged .*`,
			`"set the window of the trash" old.window=24h0m0s new.window=48h0m0s`,
			`"removed an item from the trash" name=collected .*`,
		} {
			require.Regexp(t, line+` via=grpc who=anonymous credential=none peer=127.0.0.1:\d+\n`, string(logged))
		}
	})
}
