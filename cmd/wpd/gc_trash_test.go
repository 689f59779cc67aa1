package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/gccmd"
)

func TestGCAndDuWithTrash(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.HoldJobs()
		const size = 100_000
		big := clitest.InputFile(t, strings.Repeat("x", size)+"\n")
		w.OK("append", "gone", big, "--create")
		w.OK("append", "shared", big, "--create")
		w.OK("log", "fork", "shared", "fork")
		w.OK("log", "delete", "gone", "--yes")
		w.OK("log", "delete", "shared", "--yes")

		du := resultOf[gccmd.Usage](w, "du")
		require.Len(t, du.Trash, 2)
		require.Equal(t, "gone", du.Trash[0].Name)
		require.InEpsilon(t, size, du.Trash[0].Bytes, 0.05)
		require.Zero(t, du.Trash[1].Bytes, "the fork needs all of it")
		require.Equal(t, du.Trash[0].Bytes, du.TrashBytes)
		require.InEpsilon(t, size, du.Logs[0].LiveBytes, 0.05)
		require.Equal(t, du.Logs[0].LiveBytes, du.Total.LiveBytes)
		require.Greater(t, du.Total.ReclaimableBytes, uint64(size))
		require.Regexp(t, `(?s)\n\(trash\) +9\d\.?\d* KiB .*\nIN THE TRASH +ID +STORED\ngone +\d+ +9[^\n]*\n\n`, w.OK("du", "g"))
		require.Regexp(t, `trash +2 items, kept for (24h|1d)`, w.OK("gc", "status"))

		spared := resultOf[gccmd.Plan](w, "gc", "run", "--dry-run")
		plan := resultOf[gccmd.Plan](w, "gc", "run", "--keep-trash=false", "--dry-run")
		require.Zero(t, spared.PurgedItems)
		require.EqualValues(t, 2, plan.PurgedItems)
		require.InEpsilon(t, size, plan.FreedBytes-spared.FreedBytes, 0.05)

		w.OK("gc", "pause")
		w.Fails(exit.Conflict, "gc", "run", "--keep-trash=false", "--wait")
		w.Fails(exit.Conflict, "gc", "run", "--keep-trash=false")
		w.OK("gc", "resume")
		w.OK("gc", "run", "--keep-trash")
		w.OK("gc", "run")
		require.Zero(t, resultOf[gccmd.Report](w, "gc", "run", "--wait").PurgedItems)
		require.InEpsilon(t, size, resultOf[gccmd.Usage](w, "du").TrashBytes, 0.05)

		done := resultOf[gccmd.Report](w, "gc", "run", "--keep-trash=false", "--wait")
		require.EqualValues(t, 2, done.PurgedItems)
		require.Less(t, resultOf[gccmd.Usage](w, "du").Total.Bytes, uint64(size*3/2))

		w.OK("log", "delete", "fork", "--yes")
		require.Regexp(t, `purged +1 item of the trash`, w.OK("gc", "run", "--keep-trash=false"))
		require.Zero(t, resultOf[gccmd.Status](w, "gc", "status").TrashItems)
	})
}
