package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

func TestCommandPagesAreCurrent(t *testing.T) {
	t.Parallel()
	const kept = "../../docs/reference/commands"
	fresh := t.TempDir()
	code, _, said := clitest.Run("command-docs", fresh)
	require.Zero(t, code, said)

	want, have := readPages(t, fresh), readPages(t, kept)
	require.Contains(t, want["log.md"], "\n## wpd log create\n")
	for name, text := range want {
		require.Equal(t, text, have[name], "docs/reference/commands/%s is not current: run go generate ./cmd/wpd", name)
	}
	for name := range have {
		require.NotEmpty(t, want[name], "docs/reference/commands/%s describes no command: remove it", name)
	}
}

func readPages(t *testing.T, dir string) map[string]string {
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	pages := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		require.NoError(t, err)
		pages[file.Name()] = string(text)
	}
	return pages
}
