package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// PostgreSQL would take an exit code up to 125 for the end of the WAL.
func TestPGFetchFailsAbove125(t *testing.T) {
	t.Parallel()
	w, out := serverWorld(t), filepath.Join(t.TempDir(), "out")
	const segment = "000000010000000000000001"
	w.OK("log", "create", "empty/control")
	w.OK("append", "foreign/control", "--create", clitest.InputFile(t, "hello\n"))
	for message, args := range map[string][]string{
		"accepts 3 arg":           {"db"},
		"unknown flag":            {"db", segment, out, "--nonsense"},
		"is no WAL file":          {"db", "../" + segment, out},
		"there is no database db": {"db", segment, out},
		"has no WAL yet":          {"empty", segment, out},
		"is no record of wpd pg":  {"foreign", segment, out},
		"two in a row":            {"a//b", segment, out},
		`"exit_code":200`:         {"db", segment, out, "-o", "json"},
	} {
		code, _, stderr := clitest.Run(append(append([]string{"pg", "fetch"}, w.Flags...), args...)...)
		require.Equal(t, 200, code, stderr)
		require.Contains(t, stderr, message)
	}
	require.NoFileExists(t, out)
}

func TestPGUsage(t *testing.T) {
	t.Parallel()
	w := serverWorld(t)
	for args, message := range map[string]string{
		"restore db":                                             "--to is missing",
		"restore db --to x --standby --failover":                 "--standby excludes",
		"restore db --to x --target-lsn 12":                      "is no WAL position",
		"restore db --to x --target-time soon":                   "--target-time",
		"restore db --to x --target-time 1h --target-lsn 0/1000": "exclude each other",
		"expire db":                          "--keep is missing",
		"receive db --slot Mine":             "lower-case",
		"receive db --durability fast":       "--durability",
		"backup db --dsn nonsense":           "connection settings are not valid",
		"status " + strings.Repeat("x", 201): "at most 200",
	} {
		require.Contains(t, w.Fails(exit.Usage, strings.Fields("pg "+args)...), message)
	}
	require.Contains(t, w.Fails(exit.NotFound, "pg", "status", "db"), "there is no database db")
	require.Contains(t, w.Fails(exit.Conflict, "pg", "restore", "db", "--to", filepath.Dir(clitest.InputFile(t, "x"))), "is not empty")
}
