package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

const mayBeMissing = "may be missing"

// requireIncomplete checks whether each command says that the log "fast" and the topic "t" may lack entries.
func requireIncomplete(t *testing.T, bucket *clitest.World, want bool) {
	t.Helper()
	for _, c := range []struct {
		args   []string
		stdout string
	}{
		{[]string{"read", "fast"}, ""},
		{[]string{"topic", "read", "t"}, ""},
		{[]string{"log", "list", "fast"}, "+"},
		{[]string{"log", "list", "fast", "-o", "json"}, `"may_be_incomplete":true`},
		{[]string{"export", "fast", "--to", t.TempDir(), "-o", "json"}, `"may_be_incomplete":true`},
		{[]string{"topic", "export", "t", "--to", t.TempDir(), "-o", "json"}, `"may_be_incomplete":true`},
	} {
		code, stdout, stderr := bucket.Run(c.args...)
		require.Zero(t, code, "%v: %s", c.args, stderr)
		requireContainsIf(t, want, stderr, mayBeMissing)
		if c.stdout != "" {
			requireContainsIf(t, want, stdout, c.stdout)
		}
	}
	requireContainsIf(t, want, bucket.OK("verify"), "its journals may have acknowledged entries")
	requireContainsIf(t, want, bucket.OK("verify", "-o", "json"), `"incomplete_logs":`)
	_, _, stderr := bucket.Run("pg", "status", "db") // its catalog is no valid one
	requireContainsIf(t, want, stderr, mayBeMissing)
}

func requireContainsIf(t *testing.T, want bool, text, part string) {
	t.Helper()
	if want {
		require.Contains(t, text, part)
	} else {
		require.NotContains(t, text, part)
	}
}

func TestOfflineCommandsWarnOfJournals(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(c *node.Config, dir string){
		"disk": func(c *node.Config, dir string) {
			c.DataDir = filepath.Join(dir, "node")
			c.JournalCopies = 1
		},
		"bucket": func(c *node.Config, dir string) {
			c.Stateless = true
			c.JournalBuckets = []string{connect.FileURL(filepath.Join(dir, "member"))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
				dir := t.TempDir()
				c := node.Config{Bucket: connect.FileURL(t.TempDir()), Log: wal.Settings{UploadInterval: time.Hour}}
				configure(&c, dir)
				w := base.Serve(c)
				entry := clitest.InputFile(t, "x\n")
				w.OK("topic", "create", "t", "--partitions", "2", "--durability", "journal")
				w.OK("topic", "append", "t", "-p", "1", entry)
				for _, log := range []string{"fast", "moved", "db/control"} {
					w.OK("log", "create", log, "--durability", "journal")
					w.OK("append", log, entry)
				}
				w.OK("append", "slow", "--create", entry)
				w.OK("log", "set", "moved", "--durability", "bucket")
				w.OK("append", "moved", entry)
				backup := t.TempDir()
				w.OK("backup", "--to", backup)
				w.OK("gc", "run", "--wait", "--yes") // for a checkpoint with the topic
				w.OK("append", "fast", entry)

				require.Equal(t, "x\n", w.Offline().OK("read", "fast"), "the second entry is only in the journal")
				requireIncomplete(t, w.Offline(), true)
				for _, log := range []string{"slow", "moved"} {
					code, _, stderr := w.Offline().Run("read", log)
					require.Zero(t, code, stderr)
					require.NotContains(t, stderr, mayBeMissing)
				}
				requireIncomplete(t, base.At("--bucket", backup), false)

				require.NoError(t, w.Node.Close())
				require.Equal(t, "x\nx\n", w.Offline().OK("read", "fast"))
				requireIncomplete(t, w.Offline(), false)
			})
		})
	}
}

func TestEmbeddedReadWarnsOfMissingJournals(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := crashedWithJournals(t)
		code, stdout, stderr := base.NewEmbedded(dir).Run("read", "commits")
		require.Equal(t, 5, code, stderr)
		require.Empty(t, stdout)
		require.Contains(t, stderr, mayBeMissing)

		dir = crashedWithJournals(t)
		code, stdout, stderr = base.NewEmbedded(dir).Run("read", "commits", "--journal-dir", filepath.Join(dir, "journals"))
		require.Zero(t, code, stderr)
		require.Equal(t, "\n\n\n\n\n", stdout)
		require.NotContains(t, stderr, mayBeMissing)
	})
}
