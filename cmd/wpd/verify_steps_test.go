package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/offline"
)

// repairWorld is a server with five entries in the log orders. Its directories have names that a shell must quote.
type repairWorld struct {
	*testing.T
	root, copy     string
	server, bucket *clitest.World
}

func inRepairWorld(t *testing.T, test func(w *repairWorld)) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := &repairWorld{T: t, root: filepath.Join(t.TempDir(), "it's ours"), copy: filepath.Join(t.TempDir(), "a $copy")}
		w.server = base.Serve(node.Config{Bucket: connect.FileURL(w.root), DataDir: t.TempDir(), Jobs: jobs.Held()})
		w.bucket = w.server.Offline()
		w.server.AppendNumbers("orders", 1, 5)
		test(w)
	})
}

// lose removes the files that match a pattern below a directory.
func (w *repairWorld) lose(dir, pattern string) {
	w.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(w, err)
	require.NotEmpty(w, paths, pattern)
	for _, path := range paths {
		require.NoError(w, os.RemoveAll(path))
	}
}

func (w *repairWorld) damaged(at *clitest.World, flags ...string) (r offline.Report) {
	w.Helper()
	code, stdout, stderr := at.Run(append([]string{"verify", "-o", "json"}, flags...)...)
	require.Equal(w, exit.DataLoss, code, stderr)
	require.NoError(w, json.Unmarshal([]byte(stdout), &r))
	return r
}

const firstPacks = "packs/*/*1"

func TestVerifyPrintsCopiesThatAShellRuns(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the commands are for a POSIX shell")
	}
	inRepairWorld(t, func(w *repairWorld) {
		w.server.OK("gc", "run", "--keep-trash")
		w.server.OK("backup", "--to", w.copy)
		for _, pattern := range []string{"packs/*/*index-b", firstPacks, "packs/*/*index-?", "cluster.json"} {
			w.lose(w.root, pattern)
			code, stdout, stderr := w.server.Run("verify")
			require.Equal(w, exit.DataLoss, code, stderr)
			_, step, _ := strings.Cut(stdout, "\nnext ")
			_, script, _ := strings.Cut(step, "\n")
			require.Contains(w, script, "cp ", stdout)
			script = strings.Replace(script, "  sync\n", "", 1) // it would wait for all disks of the machine
			said, err := exec.Command("sh", "-ec", script).CombinedOutput()
			require.NoError(w, err, "%s\n%s", script, said)
			w.server.OK("verify")
			w.bucket.RequireNumbers("orders", 5)
		}
	})
}

func TestVerifySearchesBackupsBeforeAnAcceptance(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		w.server.OK("backup", "--to", w.copy)
		w.server.OK("gc", "run", "--keep-trash")
		w.lose(w.root, firstPacks)
		r := w.damaged(w.server)
		require.Equal(w, []string{"cluster", "recover", "--from", r.Backups[0].URL}, r.Next.Args, "the backup has the fragment that the pack has replaced")
		_, stdout, _ := w.server.Run("verify")
		require.Regexp(w, `intact +log orders@1 \[1, 6\): in chains/\S+ of the backup file://`, stdout)

		const elsewhere = "mem://elsewhere"
		w.server.OK("backup", "forget", w.copy)
		require.NoError(w, w.server.Admin().RecordBackup(w.Context(), &adminv1.RecordBackupRequest{
			ClusterId: r.Cluster,
			Backup:    &adminv1.LastBackup{TimeMicros: time.Now().Add(-time.Hour).UnixMicro(), Target: elsewhere, Incarnation: 1},
		}))
		r = w.damaged(w.server)
		require.Equal(w, []string{"verify", "--backup", elsewhere}, r.Next.Args)
		_, stdout, _ = w.server.Run("verify")
		require.Contains(w, stdout, elsewhere+", 1 hour old: not searched\n", "it is not opened, so there is no error")
		require.Equal(w, offline.RepairRecover, w.damaged(w.bucket, "--backup", w.copy).Next.Repair)
		require.Nil(w, w.damaged(w.server, "--backup", filepath.Join(w.TempDir(), "mistyped")).Next)

		w.server.OK("backup", "forget", elsewhere)
		w.server.OK(append(w.damaged(w.server).Next.Args, "--yes")...)
		for _, at := range []*clitest.World{w.server, w.bucket} {
			require.Regexp(w, `(?s)note: accepted .* log orders@1 \[1, 6\).*accepted: 1 problem, 5 entries lost`, at.OK("verify"))
		}
	})
}

func TestVerifyOfABackupLeadsToARecheck(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		w.server.OK("backup", "--to", w.copy, "--keep", "30d")
		w.server.OK("gc", "run", "--keep-trash")
		time.Sleep(time.Minute)
		w.server.OK("backup", "--to", w.copy)
		w.lose(w.copy, firstPacks)
		inCopy := w.server.At("--bucket", w.copy)
		_, stdout, stderr := inCopy.Run("verify")
		require.Regexp(w, `intact +log orders@1 \[1, 6\): in chains/\S+, where a restore finds them`, stdout)
		require.NotContains(w, stderr, "the same --bucket")
		w.server.OK(w.damaged(inCopy).Next.Args...)
		inCopy.OK("verify")
	})
}
