package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestBucketTakesADirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	embedded := &clitest.World{T: t, Flags: []string{"--bucket", "./objects", "--data-dir", "node"}}
	embedded.AppendNumbers("orders", 1, 3)
	embedded.OK("backup", "--to", "copy #1")

	inCopy := &clitest.World{T: t, Flags: []string{"--bucket", "copy #1"}}
	inCopy.RequireNumbers("orders", 3)
	require.Contains(t, inCopy.OK("log", "list"), "orders")
	inCopy.OK("verify")
	inCopy.OK("inspect", "cluster.json")
	require.Regexp(t, `bucket +file:///.*/objects`, embedded.OK("config", "show"))

	schemeForgotten := &clitest.World{T: t, Flags: []string{"--bucket", "our-wal", "--data-dir", "other"}}
	require.Contains(t, schemeForgotten.Fails(exit.Usage, "log", "create", "orders"), "./NAME")
	require.NoDirExists(t, "our-wal")
}
