package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestExportAfterARecoveryWithNothingToCompare(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		before, after := base.NewServer(), base.NewEmbedded(dir)
		put := func(w *clitest.World, records string) {
			w.OK("topic", "append", "t", "--key-separator", "=", clitest.InputFile(t, strings.ReplaceAll(records, " ", "\n")))
		}
		ofTopic := func() []string { return []string{"topic", "export", "t", "--to", t.TempDir()} }
		kept, cleaned, trimmed, ofLog := ofTopic(), ofTopic(), ofTopic(), ofTopic()[1:]
		before.OK("topic", "create", "t")
		put(before, "a=1")
		before.OK(kept...)
		before.OK("backup", "--to", after.Bucket)
		put(before, "gone=1 b=old")
		for _, run := range [][]string{cleaned, trimmed, ofLog} {
			before.OK(run...)
		}

		after.OK("cluster", "recover", "--yes")
		put(after, "b=1 b=2")
		require.Empty(t, after.Said(kept...))
		require.Contains(t, after.Fails(exit.Conflict, slices.Concat(cleaned, []string{"--accept-recovery"})...), "another entry")

		w := base.Serve(node.Config{Bucket: after.Bucket, DataDir: dir + "/node"})
		offline := after.Offline()
		put(w, "b=3")
		w.OK("topic", "set", "t", "--compact")
		w.OK("gc", "run", "--keep-trash=false", "--wait")
		require.Equal(t, "1\n3\n", w.OK("topic", "read", "t"))

		require.Empty(t, w.Said(kept...), "it was compared in time")
		require.Contains(t, w.Fails(exit.Conflict, cleaned...), "no longer has the last exported offset 2")
		require.Len(t, exportedRecords(t, cleaned[4]), 3)
		require.Contains(t, offline.Fails(exit.Conflict, ofLog...), "--accept-recovery")
		require.Regexp(t, `exported +1 entry`, offline.OK(slices.Concat(ofLog, []string{"--accept-recovery"})...))

		w.OK("log", "trim", "t", "--before", "5", "--yes")
		require.Empty(t, w.Said(ofLog...), "the bucket and the server name the same incarnation")
		require.Contains(t, w.Fails(exit.Conflict, trimmed...), "may join two histories")
		w.OK(slices.Concat(trimmed, []string{"--accept-recovery", "--strict=false"})...)
	})
}
