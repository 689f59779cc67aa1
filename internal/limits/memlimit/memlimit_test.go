package memlimit

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestWithoutALimitAllIsAdmitted(t *testing.T) {
	require.NoError(t, Admit("new producer", 1<<50))
	require.Zero(t, Used())
	require.Empty(t, Shortage())
}

func TestAdmitCountsTheNewBytes(t *testing.T) {
	inUse, refused := int64(75<<20), 0
	Set(&Limit{Total: 200 << 20, InUseMax: 100 << 20, InUse: func() int64 { return inUse }, Refused: func() { refused++ }})
	defer Set(nil)

	require.NoError(t, Admit("new group", 25<<20-1))
	require.Zero(t, refused)
	var busy *api.BusyError
	require.ErrorAs(t, Admit("new group", 25<<20), &busy)
	require.Equal(t, "the node has no memory for a new group: 75 MiB are in use, and a memory_limit of 200 MiB allows 100 MiB", busy.What)
	require.Equal(t, 1, refused)
	require.Equal(t, 0.75, Used())
	require.Empty(t, Shortage(), "smaller things still fit")

	inUse = 100 << 20
	require.Contains(t, Shortage(), "100 MiB are in use")
}

func TestRefusalsAreCountedAndLogged(t *testing.T) {
	var log strings.Builder
	LogTo(slog.New(slog.NewTextHandler(&log, nil)))
	defer LogTo(nil)
	Set(&Limit{Total: 512 << 20, InUseMax: 324 << 20, InUse: func() int64 { return 324 << 20 }})
	defer Set(nil)
	before := Refusals()

	require.False(t, HasRoom(0))
	require.Error(t, Admit("new group", 0))
	require.Error(t, Admit("new group", 0))

	require.Equal(t, before+2, Refusals())
	require.Equal(t, 1, strings.Count(log.String(), "the memory is full"))
}
