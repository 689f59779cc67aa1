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
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		out := filepath.Join(t.TempDir(), "out")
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
			code, _, stderr := w.At().Run(append(append([]string{"pg", "fetch"}, w.Flags...), args...)...)
			require.Equal(t, 200, code, stderr)
			require.Contains(t, stderr, message)
		}
		require.NoFileExists(t, out)
	})
}

func TestPGUsage(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		for args, message := range map[string]string{
			"restore db":                                                      "--to is missing",
			"restore db --to x --standby --failover":                          "--standby excludes",
			"restore db --to x --target-lsn 12":                               "is no WAL position",
			"restore db --to x --target-time soon":                            "--target-time",
			"restore db --to x --target-time 1h --target-lsn 0/1000":          "exclude each other",
			"restore db --to x --target-name a --target-immediate":            "exclude each other",
			"restore db --to x --target-xid 2":                                "no transaction's ID",
			"restore db --to x --target-name=":                                "want 1 to 63",
			"restore db --to x --standby --target-xid 700":                    "--standby excludes",
			"restore db --to x --tablespace-map old=/new":                     "want OLD=NEW",
			"restore db --to x --tablespace-map /a=/c --tablespace-map /b=/c": "repeats a directory",
			"restore db --to x --synchronous-standby-names a":                 "needs --failover",
			"expire db --keep-for 0s":                                         "--keep-for is 0",
			"expire db --keep-for 1d --keep 0":                                "below 1",
			"expire db":                                                       "--keep is missing",
			"receive db --slot Mine":                                          "lower-case",
			"receive db --durability fast":                                    "--durability",
			"backup db --dsn nonsense":                                        "connection settings are not valid",
			"status " + strings.Repeat("x", 201):                              "at most 200",
		} {
			require.Contains(t, w.Fails(exit.Usage, strings.Fields("pg "+args)...), message)
		}
		require.Contains(t, w.Fails(exit.NotFound, "pg", "status", "db"), "there is no database db")
		require.Contains(t, w.Fails(exit.Conflict, "pg", "restore", "db", "--to", filepath.Dir(clitest.InputFile(t, "x"))), "is not empty")
	})
}
