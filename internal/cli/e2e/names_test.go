package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestLogNamedAfterAnAddress(t *testing.T) {
	const name = "user:ann+1@example.com/inbox=2"
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, name, "a\nb\n")
		require.Equal(t, "a\nb\n", w.OK("read", name))
		require.Equal(t, "ab", w.OK("read", "--prefix", "user:ann+1@", "--format", "raw"))
		require.Contains(t, w.OK("log", "list"), name)
		for _, ref := range []string{name, fmt.Sprintf("%s@%d", name, idOf(w, name))} {
			require.Equal(t, "a\nb\n", w.Offline().OK("read", ref))
		}
		require.Equal(t, "a\nb\n", w.OK("read", name, "--cursor", "mailer"))
		require.Contains(t, w.OK("cursor", "list", name), "mailer")
		w.OK("export", name, "--to", filepath.Join(t.TempDir(), "lake"))
		require.NotContains(t, w.OK("topic", "list"), "ann")

		backup := filepath.Join(t.TempDir(), "backup")
		w.OK("backup", "--to", backup)
		w.OK("restore", name, "--from", backup, "--as", "copy@restored")
		w.OK("log", "fork", name, "fork:1")
		w.OK("log", "delete", name, "--yes")
		w.OK("trash", "restore", name)
		for _, log := range []string{name, "copy@restored", "fork:1"} {
			require.Equal(t, "a\nb\n", w.OK("read", log))
		}

		require.Contains(t, w.Fails(exit.Usage, "log", "create", "user@17"), "ends in @ and digits")
		w.Fails(exit.Usage, "topic", "create", "user:ann")
	})
}
