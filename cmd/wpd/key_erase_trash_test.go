package main

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

// The cleaned part of a log is an internal log with the same key, and must not count as a user of it.
func TestEraseOfAKeyThatOnlyTheTrashNeeds(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		admin := w.with(w.server, "keys", "old.key")
		w.server.OK("log", "create", "table", "--encrypt", "--compact")
		w.server.OK("append", "table", "--key", "k", clitest.InputFile(t, "1\n2\n"))
		require.Regexp(t, `cleaned +1 log`, w.server.OK("gc", "run", "--wait"))
		require.Regexp(t, `(?m) table +table$`, admin.OK("key", "status", "--all"))
		w.server.OK("log", "delete", "table", "--yes")

		status := admin.OK("key", "status", "--all")
		require.NotContains(t, status, "used by no log")
		row := regexp.MustCompile(`(?m)^(\w+) .* table \(in the trash\)$`).FindStringSubmatch(status)
		require.NotNil(t, row, status)
		require.Contains(t, admin.OK("key", "erase", row[1]), "purged 1 item of the trash")
		require.Regexp(t, `trash +0 items`, w.server.OK("gc", "status"))
	})
}
