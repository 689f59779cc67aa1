package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// TestEncryptAndErase uses --encrypt and --erase on logs and topics, also wrongly.
func TestEncryptAndErase(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		root, audit, master := clitest.InputFile(t, "the-root-token-of-this-test\n"), filepath.Join(dir, "audit"), filepath.Join(dir, "master.key")
		base.OK("key", "generate", master)
		w := base.Serve(node.Config{
			Bucket: "mem://", Auth: node.AuthConfig{RootTokenFile: root, AuditLog: audit},
			Encryption: node.EncryptionConfig{KeyStore: connect.FileURL(filepath.Join(dir, "keys")), MasterKeyFile: master},
		})
		w.Flags = append(w.Flags, "--token-file", root)

		for _, kind := range []string{"log", "topic"} {
			secret, open := kind+"-secret", kind+"-open"
			w.OK(kind, "create", secret, "--encrypt")
			w.OK(kind, "create", open)
			require.Regexp(t, `encrypted +yes`, w.OK(kind, "show", secret))
			require.Regexp(t, `encrypted +no`, w.OK(kind, "show", open))
			require.Contains(t, w.Fails(exit.Conflict, kind, "create", open, "--encrypt", "--if-not-exists"), "not encrypted")
			w.Fails(exit.Usage, kind, "set", open, "--encrypt")
			w.OK(kind, "set", secret, "--retention-age", "7d")
			require.Contains(t, w.OK("log", "show", secret, "-o", "json"), `"encrypted":true`)
			require.Contains(t, w.Fails(exit.Usage, kind, "delete", open, "--erase", "--yes"), "not encrypted")
			w.OK(kind, "show", open)

			w.OK("append", secret, clitest.InputFile(t, "entry\n"))
			w.OK("log", "fork", secret, "fork")
			require.Contains(t, w.OK("log", "show", "fork"), "shared key")
			require.Contains(t, w.Fails(exit.Usage, kind, "delete", secret, "--erase", "--yes"), "a fork")
			require.Equal(t, "entry\n", w.OK("read", "fork"))
			w.OK("log", "delete", "fork", "--erase", "--yes")
			require.Equal(t, "entry\n", w.OK("read", secret))
			w.OK(kind, "delete", secret, "--erase", "--yes")
			w.Fails(exit.NotFound, "read", secret)
		}

		w.OK("log", "create", "deleted", "--encrypt")
		_, _, said := w.Run("log", "delete", "deleted", "--yes")
		id := regexp.MustCompile(`wpd key erase (\w{32})`).FindStringSubmatch(said)
		require.NotNil(t, id, said)
		require.FileExists(t, filepath.Join(dir, "keys", "keys", id[1]))
		w.OK("key", "erase", id[1], "--key-store", filepath.Join(dir, "keys"), "--master-key-file", master)
		require.NoFileExists(t, filepath.Join(dir, "keys", "keys", id[1]))

		lines, err := os.ReadFile(audit)
		require.NoError(t, err)
		require.Regexp(t, `"who":"root".*EraseKey.*"key_id":"`+id[1]+`".*"result":"ok"`, string(lines))
		for _, action := range []string{"DeleteLog", "DeleteTopic"} {
			require.Regexp(t, action+`.*-secret.*"erase":true.*"result":"ok"`, string(lines))
		}
	})
}
