package backup

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

func TestGoldenHistory(t *testing.T) {
	const runKey = "backup/runs/0000000000000009-000001b8dac5b4fa-0000000000000028"
	golden, err := os.ReadFile("testdata/record_history.json")
	require.NoError(t, err)
	r, err := decodeRecord("backup/records/000000000000000a", golden)
	require.NoError(t, err)
	again, err := encodeChecked(r)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(again))
	require.Equal(t, 30*24*time.Hour, r.History.keep())
	require.Equal(t, "0102030405060708090a0b0c0d0e0f10-2-40-97847b2c", r.info().ID)

	// An earlier release would take this one, and delete the runs.
	older := *r
	older.Version = 1
	again, err = encodeChecked(older)
	require.NoError(t, err)
	_, err = decodeRecord(r.key(), again)
	require.ErrorIs(t, err, fragment.ErrCorrupt)

	golden, err = os.ReadFile("testdata/run.json")
	require.NoError(t, err)
	mem := blobtest.NewMem()
	require.NoError(t, r.archive(t.Context(), blobstore.New(mem, blobstore.Options{})))
	require.Equal(t, []string{runKey}, mem.Keys(""))
	stored, _ := mem.Object(runKey)
	require.Equal(t, string(golden), string(stored))
	run, err := r.decodeRun(runKey, golden)
	require.NoError(t, err)
	require.Equal(t, r.Backup, run)
	_, err = r.decodeRun(strings.TrimSuffix(runKey, "8")+"9", golden)
	require.ErrorIs(t, err, fragment.ErrCorrupt)
}

func TestGoldenSummaryWithSizes(t *testing.T) {
	golden, err := os.ReadFile("testdata/summary_sizes.json")
	require.NoError(t, err)
	s, err := decodeSummary(summaryKey, golden)
	require.NoError(t, err)
	again, err := encodeChecked(s)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(again))
}
