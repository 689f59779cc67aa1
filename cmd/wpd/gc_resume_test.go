package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/node"
)

func TestResumeRetention(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		before, after := base.NewEmbedded(t.TempDir()), base.NewEmbedded(dir)
		before.AppendNumbers("orders", 1, 5)
		expires := time.Now().Add(time.Second)
		before.OK("log", "set", "orders", "--retention-age", "1s")
		before.OK("backup", "--to", after.Bucket)
		time.Sleep(time.Until(expires))

		const paused = "paused for 1 log by a recovery"
		report := after.OK("cluster", "recover", "--yes")
		require.Contains(t, report, "expired: log orders")
		require.Contains(t, report, paused)

		w := base.Serve(node.Config{Bucket: after.Bucket, DataDir: filepath.Join(dir, "node")})
		for _, args := range [][]string{{"gc", "resume"}, {"gc", "run", "--wait"}, {"gc", "status"}, {"status"}} {
			code, stdout, stderr := w.Run(args...)
			require.Zero(t, code, stderr)
			require.Contains(t, stdout+stderr, paused, args)
		}
		require.Contains(t, w.OK("log", "show", "orders"), "wpd gc resume --retention")
		w.RequireNumbers("orders", 5)
		require.Contains(t, w.Said("log", "fork", "orders", "copy"), "not for its fork")
		w.OK("log", "set", "copy", "--retention-age", "0")
		require.Contains(t, w.OK("topic", "show", "orders"), "wpd.recovery, on 1 partition: retention is paused")
		require.Contains(t, w.Said("topic", "fork", "orders", "topic-copy"), "not for its fork")
		w.OK("topic", "delete", "topic-copy", "--yes")

		require.JSONEq(t, `{"resumed_logs": 1}`, w.OK("gc", "resume", "--retention", "-o", "json"))
		require.Contains(t, w.OK("gc", "run", "--wait"), "1 log by retention")
		require.NotContains(t, w.OK("gc", "status"), "paused")
	})
}
