package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/warn"
)

// unerased runs a command, and returns what it says of each key that it names.
func unerased(w *clitest.World, args ...string) map[string]string {
	named := make(map[string]string)
	for _, k := range clitest.ObjectOf[warn.Unerased](w, args...).OtherKeys {
		named[k.ID.String()] = k.UsedBy
		if k.Foreign {
			named[k.ID.String()] = "foreign"
		}
	}
	return named
}

func TestAnErasureNamesTheKeyInTheBackup(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		admin := w.with(w.server, "keys", "old.key")
		for _, kind := range []string{"log", "topic"} {
			name := kind + "s"
			w.server.OK(kind, "create", name, "--encrypt")
			w.server.AppendNumbers(name, 1, 3)
			first := w.keyOf(name)
			w.server.OK("backup", "--to", w.path("backup"))
			w.server.OK(kind, "delete", name, "--yes")
			require.Contains(t, admin.OK("restore", name, "--from", w.path("backup")), first)

			said := w.server.Said(kind, "delete", name, "--erase", "--yes")
			require.Contains(t, said, "wpd key erase "+first)
			require.Contains(t, said, "may still read its entries: "+first)
			require.Empty(t, unerased(admin, "key", "erase", first))
			require.Contains(t, admin.Fails(exit.NotFound, "restore", name, "--from", w.path("backup")), "erased")
		}
	})
}

func TestAnErasureNamesTheKeysOfAllCopies(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		admin := w.with(w.server, "keys", "old.key")
		w.server.OK("log", "create", "other", "--encrypt")
		w.server.OK("log", "create", "a", "--encrypt")
		w.server.AppendNumbers("a", 1, 3)
		w.server.OK("backup", "--to", w.path("backup"))
		admin.OK("restore", "a", "--from", w.path("backup"), "--as", "b")
		w.server.OK("backup", "--to", w.path("backup"))
		admin.OK("restore", "b", "--from", w.path("backup"), "--as", "c")
		w.server.OK("log", "fork", "c", "fork")
		w.server.OK("topic", "fork", "c", "topicfork")
		w.server.OK("log", "trim", "a", "--before", "2", "--yes")
		w.server.OK("trash", "restore", "a", "--as", "untrimmed")
		want := make(map[string]string)
		for _, name := range []string{"a", "c", "fork", "topicfork", "untrimmed"} {
			want[w.keyOf(name)] = name
		}
		a, b := w.keyOf("a"), w.keyOf("b")
		require.NotContains(t, w.server.OK("log", "delete", "b", "--erase", "--dry-run"), "in all backups")
		require.Equal(t, want, unerased(w.server, "log", "delete", "b", "--erase", "--yes"))
		require.Empty(t, unerased(w.server, "log", "delete", "other", "--erase", "--yes"))

		// The search passes the erased key, and the records outlast a loss of the key store.
		admin.OK("key", "backup", "--to", w.path("keys-copy"))
		require.NoError(t, os.RemoveAll(w.path("keys/copies")))
		w.with(w.World, "keys-copy", "old.key").OK("key", "backup", "--to", w.path("keys"))
		require.Equal(t, want, unerased(admin, "key", "erase", b))
		delete(want, w.keyOf("untrimmed"))
		w.server.OK("log", "delete", "untrimmed", "--erase", "--yes")
		delete(want, a)
		require.Equal(t, want, unerased(w.server, "log", "delete", "a", "--erase", "--yes"))
	})
}

func TestAnErasureInADrillLeavesTheOriginalsKey(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.AppendNumbers("orders", 1, 3)
		w.server.OK("backup", "--to", w.path("backup"))
		drill := &keyWorld{World: w.World, dir: w.dir, config: w.config}
		drill.config.Bucket = connect.FileURL(w.path("drill"))
		drill.config.DataDir = w.path("drill-node")
		drill.config.Encryption.KeyStore = connect.FileURL(w.path("drill-keys"))
		require.NoError(t, drill.start())
		w.with(drill.server, "keys", "old.key").OK("restore", "orders", "--from", w.path("backup"))

		// A restore back into the original cluster connects the keys there.
		drill.server.OK("backup", "--to", w.path("drill-backup"))
		w.with(w.server, "drill-keys", "old.key").OK("restore", "orders", "--from", w.path("drill-backup"), "--as", "back")
		original := w.keyOf("orders")
		require.Equal(t, "orders", unerased(w.server, "log", "delete", "back", "--erase", "--dry-run")[original])

		stored := w.storedKeys()
		require.Equal(t, map[string]string{original: "foreign"}, unerased(drill.server, "log", "delete", "orders", "--erase", "--yes"))
		require.Equal(t, stored, w.storedKeys())
		w.server.RequireNumbers("orders", 3)
	})
}

// Earlier releases recorded no copies in the key store.
func TestAnErasureKnowsOfUnrecordedCopies(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "a", "--encrypt")
		w.server.AppendNumbers("a", 1, 3)
		w.server.OK("backup", "--to", w.path("backup"))
		w.with(w.server, "keys", "old.key").OK("restore", "a", "--from", w.path("backup"), "--as", "b")
		w.server.OK("log", "fork", "a", "fork")
		w.server.OK("log", "trim", "fork", "--before", "4", "--yes")
		require.NoError(t, os.RemoveAll(w.path("keys/copies")))

		require.Equal(t, map[string]string{w.keyOf("b"): "b", w.keyOf("fork"): "fork"}, unerased(w.server, "log", "delete", "a", "--erase", "--dry-run"))
		require.Regexp(t, `may stay readable: .*backup of a at`, w.server.Said("log", "delete", "b", "--erase", "--yes"))
	})
}
