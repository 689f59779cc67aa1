package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// A log and a topic are deleted between two runs. Every command that reads a copy finds them in the first.
func TestBackupHistory(t *testing.T) {
	clitest.OnTopic(t, "3", func(t *testing.T, w clitest.TopicWorld) {
		dir := filepath.Join(t.TempDir(), "copy")
		inCopy := w.At("--bucket", connect.FileURL(dir))
		w.AppendNumbers("orders", 1, 5)
		w.AppendLines("1", "a\nb\n")
		w.AppendLines("0", strings.Repeat(strings.Repeat("c", 999)+"\n", 600)) // more than a page
		w.AppendLines("1", "d\n")
		reads := []string{"", "-o json", "-p 0,1 --from 1", "--from -1", "--from 0=599,1=2", "-p 1,2 --to 2", "--limit 3", "--where size<2", "--where offset==1 --count", "--from latest"}
		online := make(map[string]string)
		for _, flags := range reads {
			online[flags] = w.OK(clitest.TopicReadArgs(flags)...)
		}

		require.Contains(t, w.OK("backup", "--to", dir, "--keep", "30d", "--dry-run"), "will keep each run for 30 days")
		require.NoDirExists(t, dir)
		first := clitest.ObjectOf[backup.Report](w.World, "backup", "--to", dir, "--keep", "30d")
		w.OK("log", "delete", "orders", "--yes")
		w.OK("topic", "delete", "t", "--yes")
		require.Contains(t, w.OK("backup", "--to", dir), "keeps each run for 30 days; has 2 runs")

		at := first.Time.Format(backup.TimeLayout)
		require.Regexp(t, `\n`+at+` +4 +\S+ KiB +\S+ KiB +one moment\n`, inCopy.OK("backup", "list"))
		listed := clitest.ObjectOf[struct {
			KeepSeconds float64 `json:"keep_seconds"`
			Runs        []backup.RunInfo
		}](inCopy, "backup", "list")
		require.EqualValues(t, 30*24*60*60, listed.KeepSeconds)
		require.Len(t, listed.Runs, 2)

		require.Contains(t, inCopy.Fails(exit.NotFound, "read", "orders"), "another run of the backup may have it")
		require.Contains(t, inCopy.Fails(exit.NotFound, "topic", "read", "t", "--at", "now"), "another run of the backup may have it")
		require.Regexp(t, `runs +2`, inCopy.OK("verify"))
		then := w.At(append(inCopy.Flags, "--at", at)...)
		then.RequireNumbers("orders", 5)
		require.Contains(t, then.Said("verify"), "using the backup run of "+at)
		require.Regexp(t, `orders +\d+ +1 +6 `, then.OK("log", "list"))
		for _, flags := range reads {
			require.Equal(t, online[flags], then.OK(clitest.TopicReadArgs(flags)...), flags)
		}
		require.Contains(t, then.Fails(exit.NotFound, clitest.TopicReadArgs("--from 1=9")...), "offset 9 lies beyond the end offset 3")
		require.Regexp(t, `exported +5 entries`, then.OK("export", "orders", "--to", t.TempDir()))
		require.Regexp(t, `exported +603 records`, then.OK("topic", "export", "t", "--to", t.TempDir()))

		earlier := first.Time.Add(-time.Millisecond).Format(backup.TimeLayout)
		require.Contains(t, inCopy.Fails(exit.NotFound, "read", "orders", "--at", earlier), "its runs are of "+at)
		require.Contains(t, inCopy.Fails(exit.Usage, "read", "orders", "--at", "noon"), "want a time")
		require.Contains(t, w.Fails(exit.Usage, "read", "orders", "--at", at), "needs --bucket")
		require.Contains(t, w.Fails(exit.Usage, "verify", "--at", at), "needs --bucket")
		require.Contains(t, then.Fails(exit.Usage, "export", "orders", "--to", t.TempDir(), "--follow"), "exclude each other")
		plain := w.At("--bucket", connect.FileURL(t.TempDir()))
		require.Contains(t, plain.Fails(exit.Usage, "log", "list", "--at", at), "no copy made by wpd backup")
		for _, keep := range []string{"0", "30", "-1d", ""} {
			require.Contains(t, w.Fails(exit.Usage, "backup", "--to", dir, "--keep="+keep), "want a period", keep)
		}

		require.Contains(t, w.Said("backup", "--to", dir, "--keep", "6m", "--dry-run"), "6m is 6 minutes")
		require.Contains(t, w.OK("backup", "--to", dir, "--keep", "off", "--dry-run"), "deletes 2 of its 2 runs")
		runs, err := filepath.Glob(filepath.Join(dir, "backup", "runs", "*"))
		require.NoError(t, err)
		require.NoError(t, os.Truncate(runs[0], 10))
		code, shown, _ := inCopy.Run("backup", "list")
		require.Equal(t, exit.DataLoss, code)
		require.Regexp(t, at+` .* unreadable`, shown)
		require.Contains(t, w.Said("backup", "--to", dir, "--keep", "off"), "warning: the copy keeps each run for 30 days, and will keep only the last run")
		require.NoFileExists(t, runs[0])
	})
}
