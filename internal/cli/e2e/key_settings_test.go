package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// keysInFile is an embedded node with the logs "plain" and "secret". Only the file in WPD_CONFIG names its keys.
type keysInFile struct {
	*clitest.World
	dir, file string
}

func newKeysInFile(t *testing.T) keysInFile {
	w := keysInFile{dir: t.TempDir()}
	w.World = clitest.EmbeddedWorld(t, w.dir)
	w.OK("log", "create", "plain")
	w.AppendNumbers("plain", 1, 3)
	w.At().OK("key", "generate", w.path("master.key"))
	w.At().OK("key", "generate", w.path("other.key"))
	w.file = clitest.InputFile(t, "encrypt_new_logs: true\nkey_store: "+w.path("keys")+"\nmaster_key_file: "+w.path("master.key")+"\n")
	t.Setenv("WPD_CONFIG", w.file)
	w.OK("log", "create", "secret")
	w.AppendNumbers("secret", 1, 3)
	return w
}

func (w keysInFile) path(name string) string { return filepath.Join(w.dir, name) }

func TestCommandsFindKeysInTheFileOfSettings(t *testing.T) {
	w := newKeysInFile(t)
	w.Offline().RequireNumbers("secret", 3)
	require.Contains(t, w.At().OK("key", "status", "--store-only"), "1 of 1 can be unwrapped")
	require.Contains(t, w.At().OK("doctor", "--bucket", "mem://", "--quick"), w.path("keys"))
	w.OK("backup", "--to", w.path("backup"))
	w.OK("restore", "secret", "--as", "again", "--from", w.path("backup"))
	w.RequireNumbers("again", 3)

	// The key store and the master key each come from the first source that names one.
	w.At().OK("key", "backup", "--to", w.path("copy"))
	require.Contains(t, w.At().OK("key", "status", "--store-only", "--key-store", w.path("copy")), w.path("copy"))
	t.Setenv("WPD_MASTER_KEY_FILE", w.path("other.key"))
	for _, at := range []*clitest.World{w.World, w.Offline()} {
		said := at.Fails(exit.Conflict, "read", "secret")
		require.Contains(t, said, "master_key_file is set by WPD_MASTER_KEY_FILE; "+w.file+" (WPD_CONFIG) sets key_store")
		at.OK("read", "secret", "--master-key-file", w.path("master.key"))
	}
	require.Contains(t, w.Offline().Fails(exit.Unavailable, "read", "secret", "--key-store="), "try: give the --key-store")
}

func TestPlainLogIsReadDespiteUnusableFileOfSettings(t *testing.T) {
	w := newKeysInFile(t)
	for _, removed := range []string{w.path("master.key"), w.file} {
		require.NoError(t, os.Rename(removed, removed+".away"))
		w.Offline().RequireNumbers("plain", 3)
		require.Regexp(t, `warning: .*WPD_CONFIG.*no such file`, w.Offline().Fails(exit.Unavailable, "read", "secret"))
	}
	w.Offline().OK("read", "secret", "--key-store", w.path("keys"), "--master-key-file", w.path("master.key.away"))
	require.Contains(t, w.At().Fails(exit.NotFound, "key", "status", "--store-only"), "unset WPD_CONFIG")
}

func TestErrorNamesTheSourceOfItsSetting(t *testing.T) {
	w := newKeysInFile(t)
	require.NotContains(t, w.Fails(exit.NotFound, "read", "absent"), "WPD_CONFIG")

	scratch := clitest.EmbeddedWorld(t, t.TempDir())
	said := scratch.Fails(exit.Conflict, "log", "create", "a")
	require.Contains(t, said, w.file+" (WPD_CONFIG) sets key_store, master_key_file, encrypt_new_logs")
	require.Contains(t, said, "unset WPD_CONFIG\n")
	t.Setenv("WPD_CONFIG", "")
	scratch.OK("log", "create", "a")

	for key, code := range map[string]int{"encrypt_new_logs": exit.Unavailable, "read_only": exit.Usage, "require_existing": exit.NotFound} {
		file := clitest.InputFile(t, key+": true\n")
		t.Setenv("WPD_CONFIG", file)
		require.Contains(t, clitest.EmbeddedWorld(t, t.TempDir()).Fails(code, "log", "create", "a"), file+" (WPD_CONFIG) sets "+key)
	}
}
