package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// TestEncryptionPage runs the commands of docs/operations/encryption.md in order, with directories for its buckets.
func TestEncryptionPage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/operations/encryption.md")
	require.NoError(t, err)
	var script string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		script += block[1]
	}
	script = strings.NewReplacer("s3://", "file://$PWD/", "/etc/wpd/", "$PWD/", "/var/lib/wpd/", "$PWD/", "/mnt/backup/", "$PWD/",
		" &\n", " &\nuntil wpd health; do jobs %%; sleep 0.1; done\n").Replace(script)
	out, err := clitest.RunIsolated(t, script+"wpd read patients\nkill $!\nwait $!\n")
	require.NoError(t, err, "%s", out)
	require.Contains(t, out, "renewed 1 time")
	require.Contains(t, out, "whole")
}

func TestKeyEraseAsksOnTerminal(t *testing.T) {
	t.Parallel()
	w := newKeyWorld(clitest.OnRealTime(t))
	w.server.OK("log", "create", "orders", "--encrypt")
	id := w.keyOf("orders")
	w.server.OK("log", "delete", "orders", "--yes")
	for _, answer := range []string{"no", "erase"} {
		require.FileExists(t, w.path("keys/keys/"+id))
		x := clitest.StartTerminal(w.server, nil, "key", "erase", id)
		x.WaitFor("to go ahead")
		x.TypeIn(answer + "\n")
		code, screen := x.End()
		require.Equal(t, answer == "erase", code == 0, screen)
	}
	require.NoFileExists(t, w.path("keys/keys/"+id))
}

func TestUnconfirmedKeyRotateAsksOnTerminal(t *testing.T) {
	t.Parallel()
	w := newKeyWorld(clitest.OnRealTime(t))
	elsewhere := w.with(newKeyWorld(clitest.OnRealTime(t)).server, "keys", "old.key")
	for _, answer := range []string{"no", "rotate"} {
		w.server.OK("key", "status")
		x := clitest.StartTerminal(elsewhere, nil, "key", "rotate", "--new-master-key-file", w.path("new.key"))
		x.WaitFor("to go ahead")
		x.TypeIn(answer + "\n")
		code, screen := x.End()
		require.Equal(t, answer == "rotate", code == 0, screen)
		require.Contains(t, screen, w.config.Bucket)
	}
	require.Contains(t, w.server.Fails(exit.Conflict, "key", "status"), "wrong master key")
}

// The drill's server has the default address, so no command names it.
func TestKeyRotateAsksTheDefaultServer(t *testing.T) {
	t.Parallel()
	w := newKeyWorld(clitest.OnRealTime(t))
	w.server.OK("log", "create", "orders", "--encrypt")
	w.server.OK("backup", "--to", w.path("backup"))
	out, err := clitest.RunIsolated(t, "cd '"+w.dir+"'"+`
export WPD_KEY_STORE=file://$PWD/keys WPD_MASTER_KEY_FILE=$PWD/old.key
wpd cluster recover --bucket file://$PWD/backup --data-dir drill --yes
wpd serve --bucket file://$PWD/backup --data-dir drill &
until wpd health; do jobs %%; sleep 0.1; done
wpd key rotate --new-master-key-file new.key || echo "refused with $?"
kill $!
wait $!
`)
	require.NoError(t, err, "%s", out)
	require.Contains(t, out, "refused with 4")
	w.server.OK("key", "status")
}
