package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A node that waits for its first peers has bound its address, and does not serve it yet.
func TestSilentServer(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		l := base.Listen("127.0.0.1:0")
		defer func() { require.NoError(t, l.Close()) }()
		code, _, said := base.Run("log", "list", "--addr", l.Addr().String())
		require.Equal(t, exit.Unavailable, code, said)
		require.Contains(t, said, l.Addr().String()+": takes the connection, but does not answer (a node is silent while it waits for its first peers")
		require.Contains(t, said, "try: if the node waits for its peers")
	})
}

func TestServerThatCannotServeIsNotTakenForMissing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithSecurity())
		_, secret, err := c.Client().CreateToken(t.Context(), "app", wpd.TokenConfig{Allow: []string{"read:a"}})
		require.NoError(t, err)
		cli := clitest.OnHost(t, c.Net.Host(testcluster.ClientHost)).At(
			"--addr", c.Node(1).Addr(), "--tls-ca", c.Credential("ca.crt"), "--token-file", clitest.InputFile(t, secret))
		c.Kill(0, 2)
		time.Sleep(10 * time.Second)
		for _, args := range []string{"read a", "read a --timeout 3s", "status"} {
			code, _, said := cli.Run(strings.Fields(args)...)
			require.Equal(t, exit.Unavailable, code, said)
			require.Contains(t, said, "cannot tell whether the token is valid", args)
			require.Contains(t, said, "try: the server runs", args)
		}
	})
}

func TestBucketWithoutClusterIsNotFound(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		empty := t.TempDir()
		for _, args := range []string{"log list", "read a", "topic read a", "pg backups a", "verify"} {
			code, out, said := base.Run(append(strings.Fields(args), "--bucket", empty)...)
			require.Equal(t, exit.NotFound, code, "%s: %s", args, said)
			require.Empty(t, out, args)
			require.Contains(t, said, "holds no wpd cluster", args)
		}

		w := base.NewEmbedded(t.TempDir())
		w.OK("log", "list")
		code, _, said := base.Run("log", "list", "--bucket", w.Bucket)
		require.Zero(t, code, "a cluster without logs: %s", said)
	})
}

func TestEmbeddedNodeRequiresExisting(t *testing.T) {
	dir := t.TempDir()
	w := clitest.EmbeddedWorld(t, dir)
	t.Setenv("WPD_REQUIRE_EXISTING", "true")
	for _, args := range []string{"log create a", "log list", "log delete a --dry-run", "topic list"} {
		require.Contains(t, w.Fails(exit.NotFound, strings.Fields(args)...), "unset WPD_REQUIRE_EXISTING", args)
	}
	created, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, created)

	t.Setenv("WPD_REQUIRE_EXISTING", "perhaps")
	require.Contains(t, w.Fails(exit.Usage, "log", "create", "a"), "want true or false")
	t.Setenv("WPD_REQUIRE_EXISTING", "false")
	w.OK("log", "create", "a")
	t.Setenv("WPD_REQUIRE_EXISTING", "true")
	w.OK("log", "create", "b")
}

func TestEmbeddedNodeEncryptsNewLogs(t *testing.T) {
	dir := t.TempDir()
	w := clitest.EmbeddedWorld(t, dir)
	w.OK("log", "create", "earlier")
	t.Setenv("WPD_ENCRYPT_NEW_LOGS", "true")
	for _, args := range [][]string{
		{"append", "plain", clitest.InputFile(t, "secret\n"), "--create"}, {"log", "create", "plain"},
		{"topic", "create", "plain"}, {"log", "fork", "earlier", "plain"},
	} {
		code, _, said := w.Run(args...)
		require.Equal(t, exit.Unavailable, code, said)
		require.Contains(t, said, "--key-store", args)
	}
	require.NotContains(t, w.OK("log", "list"), "plain")
	w.AppendNumbers("earlier", 1, 1)

	master := filepath.Join(dir, "master.key")
	code, _, said := clitest.Run("key", "generate", master)
	require.Zero(t, code, said)
	t.Setenv("WPD_KEY_STORE", filepath.Join(dir, "keys"))
	t.Setenv("WPD_MASTER_KEY_FILE", master)
	require.NotContains(t, w.Said("log", "create", "a"), "ignores")
	require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"encrypted":true`)
}

func TestEmbeddedNodeObeysTheFileOfSettings(t *testing.T) {
	dir := t.TempDir()
	w := clitest.EmbeddedWorld(t, dir)
	master := filepath.Join(dir, "master.key")
	code, _, said := clitest.Run("key", "generate", master)
	require.Zero(t, code, said)
	settings := "listen: 127.0.0.1:1\nencrypt_new_logs: true\nkey_store: " + filepath.Join(dir, "keys") + "\nmaster_key_file: " + master + "\n"

	t.Setenv("WPD_CONFIG", clitest.InputFile(t, settings+"require_existing: true\n"))
	w.Fails(exit.NotFound, "log", "create", "a")
	t.Setenv("WPD_CONFIG", clitest.InputFile(t, "encrypt_new_log: true\n"))
	require.Contains(t, w.Fails(exit.Usage, "log", "create", "a"), "did you mean encrypt_new_logs?")

	t.Setenv("WPD_CONFIG", clitest.InputFile(t, settings+"named_producers_max: 1\n"))
	require.NotContains(t, w.Said("log", "create", "a"), "ignores")
	require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"encrypted":true`)
	input := clitest.InputFile(t, "x\n")
	w.OK("append", "a", input, "--producer", "first")
	w.Fails(exit.Limit, "append", "a", input, "--producer", "second")
	t.Setenv("WPD_NAMED_PRODUCERS_MAX", "2")
	w.OK("append", "a", input, "--producer", "second")

	t.Setenv("WPD_READ_ONLY", "true")
	require.Contains(t, w.Fails(exit.Usage, "append", "a", input), "read_only")
}

func TestEmbeddedNodeWarnsOfIgnoredSettings(t *testing.T) {
	w := clitest.EmbeddedWorld(t, t.TempDir())
	t.Setenv("WPD_MIN_FREE", "1GiB")
	t.Setenv("WPD_LISTEN", "127.0.0.1:1")
	t.Setenv("WPD_JOURNAL_COPIES", "1")
	t.Setenv("WPD_BUCKET", "mem://") // the flag overrides it
	t.Setenv("WPD_SERVICE_HOST", "set by Kubernetes")
	for _, noun := range []string{"log", "topic"} {
		require.Equal(t, 1, strings.Count(w.Said(noun, "list"), "an embedded node ignores WPD_JOURNAL_COPIES, WPD_LISTEN;"), noun)
	}
}
