package main

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
)

// recovered recovers a bucket in w's directory, and starts a node on it with w's key flags.
func (w *keyWorld) recovered(bucket string) *keyWorld {
	c := &keyWorld{World: w.World, dir: w.dir, config: w.config}
	c.config.Bucket, c.config.DataDir = connect.FileURL(w.path(bucket)), w.path(bucket+"-node")
	w.OK("cluster", "recover", "--bucket", c.config.Bucket, "--data-dir", c.config.DataDir, "--yes", "--force")
	require.NoError(w.T, c.start())
	return c
}

func (w *keyWorld) storedKeys() (all []string) {
	require.NoError(w.T, filepath.WalkDir(w.path("keys"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && !strings.Contains(strings.TrimPrefix(path, w.dir), "/.") {
			all = append(all, path)
		}
		return err
	}))
	return all
}

// TestACopyChangesNoKey is a restore drill with the original's key flags, and then a real disaster.
func TestACopyChangesNoKey(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.OK("topic", "create", "clicks", "--encrypt")
		w.server.AppendNumbers("clicks", 1, 1)
		w.server.AppendNumbers("orders", 1, 3)
		w.server.OK("backup", "--to", w.path("backup"))
		w.server.OK("log", "create", "later", "--encrypt")
		later, before := w.keyOf("later"), w.storedKeys()
		require.NoError(t, w.node.Close())
		require.NoError(t, os.CopyFS(w.path("clone"), os.DirFS(w.path("objects"))))
		require.NoError(t, w.start())

		var drill *keyWorld
		for _, bucket := range []string{"clone", "backup"} {
			drill = w.recovered(bucket)
			drill.server.RequireNumbers("orders", 3)
			drill.server.AppendNumbers("orders", 4, 2)
			for _, args := range [][]string{
				{"log", "delete", "orders", "--erase", "--yes"}, {"topic", "delete", "clicks", "--erase", "--yes"},
				{"log", "create", "new", "--encrypt"}, {"log", "fork", "orders", "fork"}, {"key", "erase", later, "--yes"},
				{"key", "rotate", "--new-master-key-file", w.path("new.key")},
				{"key", "rotate", "--new-master-key-file", w.path("new.key"), "--new-data-keys"},
			} {
				code, _, said := drill.server.Run(args...)
				require.Equal(t, exit.Conflict, code, "%v", args)
				require.Contains(t, said, "wpd key adopt", "%v", args)
			}
			drill.server.RequireNumbers("orders", 5)
			require.Contains(t, drill.server.OK("status"), "may not change the key store")
			require.NotContains(t, drill.server.OK("key", "status"), "used by no log")
			require.Equal(t, before, w.storedKeys())
		}
		require.ErrorIs(t, drill.eraseKey(later), wpd.ErrKey, "the server checks too")
		w.server.OK("log", "delete", "later", "--erase", "--yes")
		require.NoError(t, w.node.Close())
		w = w.recovered("objects") // a recovery in place stays the owner
		w.server.OK("log", "create", "later", "--encrypt")

		drill.server.Fails(exit.Usage, "key", "adopt")
		require.Contains(t, drill.server.OK("key", "adopt", "--yes"), "now")
		require.Contains(t, drill.server.OK("key", "adopt"), "already")
		drill.server.OK("log", "create", "new", "--encrypt")
		drill.server.OK("topic", "delete", "clicks", "--erase", "--yes")
		_, _, said := w.server.Run("log", "delete", "orders", "--erase", "--yes")
		require.Contains(t, said, "may not change the key store")
		require.Contains(t, w.server.Fails(exit.NotFound, "verify"), "lacks 1 key")
	})
}

func TestVerifyNeedsEveryKey(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.OK("key", "backup", "--to", w.path("copy"))
		for _, name := range []string{"later", "empty"} {
			w.server.OK("log", "create", name, "--encrypt")
		}
		w.server.AppendNumbers("later", 1, 3)
		needs := "needs key " + w.keyOf("later") + ", for log later"
		require.Contains(t, w.server.OK("backup", "--to", w.path("backup")), needs)
		target := w.At("--bucket", connect.FileURL(w.path("backup")))
		require.Contains(t, target.OK("cluster", "recover", "--data-dir", w.path("dry"), "--dry-run"), needs)
		var report backup.Report
		require.NoError(t, json.Unmarshal([]byte(w.server.OK("backup", "--to", w.path("backup"), "-o", "json")), &report))
		require.Equal(t, []string{"empty"}, report.Keys[w.keyOf("empty")])

		copied := w.with(target, "copy", "old.key")
		code, stdout, _ := copied.Run("verify")
		require.Equal(t, exit.NotFound, code)
		require.NotContains(t, stdout, "whole")
		require.Regexp(t, `(?s)log later@.*log empty@.*2 keys missing`, stdout)
		w.server.OK("key", "backup", "--to", w.path("copy"))
		require.Contains(t, copied.OK("verify"), "whole")

		w.server.OK("log", "delete", "later", "--erase", "--yes")
		require.Contains(t, w.with(target, "keys", "old.key").OK("verify"), "note: erased")
	})
}

func TestKeyRotateNewDataKeys(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.AppendNumbers("orders", 1, 3)
		w.server.OK("key", "backup", "--to", w.path("leaked"))
		rotate := []string{"key", "rotate", "--new-master-key-file", w.path("new.key")}
		require.Contains(t, w.server.OK(append(rotate, "--keep-old")...), "still read all entries, also later ones")
		w.server.Fails(exit.Usage, append(rotate, "--keep-old", "--new-data-keys")...)
		require.Contains(t, w.server.OK(append(rotate, "--new-data-keys")...), "run wpd key backup now")
		w.server.AppendNumbers("orders", 4, 2)
		w.server.OK("log", "fork", "orders", "fork")
		w.server.RequireNumbers("fork", 5)

		bucket := w.At("--bucket", w.config.Bucket)
		thief := w.with(bucket, "leaked", "old.key")
		code, stdout, said := thief.Run("read", "orders")
		require.NotContains(t, []int{exit.Done, exit.DataLoss}, code)
		require.Equal(t, 3, strings.Count(stdout, "\n"))
		require.Contains(t, said, "--new-data-keys")
		thief.Fails(exit.NotFound, "verify")
		require.Contains(t, w.with(w.server, "leaked", "old.key").Fails(exit.NotFound, "key", "status"), "cluster key")

		fresh := w.with(w.server, "keys", "new.key")
		require.Contains(t, fresh.OK(rotate...), "as before, so do not disable")
		fresh.OK("key", "backup", "--to", w.path("leaked"))
		w.with(bucket, "leaked", "new.key").RequireNumbers("orders", 5)
		require.NoError(t, w.node.Close())
		w.config.Encryption.MasterKeyFile = w.path("new.key")
		require.NoError(t, w.start())
		w.server.AppendNumbers("orders", 6, 1)
		w.server.RequireNumbers("orders", 6)
		require.Contains(t, w.server.OK("verify"), "whole")
	})
}

func TestStatusOfANodeWithoutKeyFlags(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		require.NoError(t, w.node.Close())
		w.config.Encryption = node.EncryptionConfig{}
		require.NoError(t, w.start())
		require.Regexp(t, `keys +all encrypted logs are locked at this node \(1 key\): no key store is configured`, w.server.OK("status"))
		require.Contains(t, w.server.Fails(exit.Usage, "key", "status"), "give --key-store")
		require.Contains(t, w.with(w.server, "keys", "old.key").OK("key", "status"), "the server has no key")
	})
}

// The drill has a key store of its own, and the commands are pointed at the original's.
func TestADrillOnItsOwnKeysLeavesTheMasterKey(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.OK("backup", "--to", w.path("backup"))
		for _, name := range []string{"rotated", "adopted"} {
			w.server.OK("key", "backup", "--to", w.path(name))
		}
		rotate := []string{"key", "rotate", "--new-master-key-file", w.path("new.key")}
		original := w.with(w.server, "keys", "old.key")
		w.config.Encryption.KeyStore = connect.FileURL(w.path("adopted"))
		drill := w.recovered("backup")
		drill.server.OK("key", "adopt", "--yes")

		before := w.storedKeys()
		for _, args := range [][]string{rotate, append(rotate, "--new-data-keys")} {
			require.Contains(t, w.with(drill.server, "keys", "old.key").Fails(exit.Conflict, args...), "another owner")
			require.Contains(t, w.with(w.server, "adopted", "old.key").Fails(exit.Conflict, args...), "another owner")
		}
		require.Equal(t, before, w.storedKeys())
		require.Contains(t, original.Fails(exit.Conflict, "key", "backup", "--to", w.path("adopted")), "belongs to another cluster")
		drill.server.OK(rotate...)

		w.with(w.server, "rotated", "old.key").OK(rotate...)
		require.Contains(t, original.Fails(exit.Conflict, "key", "backup", "--to", w.path("rotated")), "rotated on its own")
		code, _, said := w.with(w.World, "rotated", "new.key").Run("key", "backup", "--to", w.path("keys"))
		require.Zero(t, code, said)
		require.Contains(t, said, "still opens")
		original.OK("key", "status")
	})
}

func TestRecoveryWithKeysFromBeforeNewDataKeys(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.OK("log", "create", "plain")
		w.server.AppendNumbers("orders", 1, 3)
		w.server.OK("key", "backup", "--to", w.path("leaked"))
		w.server.OK("backup", "--to", w.path("backup"), "--keep", "off")
		w.server.OK("key", "rotate", "--new-master-key-file", w.path("new.key"), "--new-data-keys")
		w.server.AppendNumbers("orders", 4, 2)
		w.server.OK("backup", "--to", w.path("backup"))
		require.NotContains(t, w.server.OK("verify"), "cluster-keys")

		w.config.Encryption.KeyStore = connect.FileURL(w.path("leaked"))
		c := w.recovered("backup")
		require.Contains(t, c.server.Fails(exit.Unavailable, "append", "orders", clitest.InputFile(t, "secret\n")), "--new-data-keys")
		require.Contains(t, c.server.Fails(exit.NotFound, "key", "status"), "--new-data-keys")
		require.Regexp(t, "locked at this node.*--new-data-keys", c.server.OK("status"))
		c.server.AppendNumbers("plain", 1, 1)

		w.with(w.World, "keys", "new.key").OK("key", "backup", "--to", w.path("leaked"))
		require.NoError(t, c.node.Close())
		c.config.Encryption.MasterKeyFile = w.path("new.key")
		require.NoError(t, c.start())
		c.server.OK("key", "status")
		c.server.AppendNumbers("orders", 6, 1)
		c.server.RequireNumbers("orders", 6)
	})
}

func TestKeyBackupReportsMissingKey(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.OK("key", "backup", "--to", w.path("earlier"))
		require.NoError(t, os.Remove(w.path("keys/keys/"+w.keyOf("orders"))))
		require.Contains(t, w.server.Fails(exit.Unknown, "key", "backup", "--to", w.path("later")), "of log orders")
		w.server.OK("key", "backup", "--to", w.path("earlier")) // that copy still has the key
	})
}

func TestKeyRotateWithoutItsServerNeedsConsent(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		require.NoError(t, w.node.Close())
		unanswered := w.with(w.server, "keys", "old.key")
		store := w.with(w.World, "keys", "old.key")
		rotate := []string{"key", "rotate", "--new-master-key-file", w.path("new.key")}
		require.Contains(t, unanswered.Fails(exit.Usage, rotate...), "add --yes")
		store.OK("key", "status", "--store-only")
		unanswered.OK(append(rotate, "--yes")...)
		store.Fails(exit.Conflict, "key", "status", "--store-only")
	})
}

func TestCloneDoesNotReplaceBackup(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("backup", "--to", w.path("backup"))
		require.NoError(t, w.node.Close())
		clone := &keyWorld{World: w.World, dir: w.dir, config: w.config}
		clone.config.Bucket, clone.config.DataDir = connect.FileURL(w.path("clone")), w.path("clone-node")
		require.NoError(t, os.CopyFS(w.path("clone"), os.DirFS(w.path("objects"))))
		require.NoError(t, os.CopyFS(clone.config.DataDir, os.DirFS(w.config.DataDir)))
		require.NoError(t, clone.start())
		require.Contains(t, clone.server.Fails(exit.Usage, "backup", "--to", w.path("backup")), "may be a clone")

		require.NoError(t, w.start())
		w.server.OK("backup", "--to", w.path("backup"))
		for _, name := range strings.Fields("a b c d e f g h") { // its metadata must not be older than the backup's
			clone.server.OK("log", "create", name)
		}
		require.Contains(t, clone.server.Fails(exit.Usage, "backup", "--to", w.path("backup")), "belongs to a clone")
	})
}
