package pgcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func TestRestorableSpansShowTheirGaps(t *testing.T) {
	require.Equal(t, [][2]string{{"restorable", "nothing; wpd pg backup takes a backup"}}, restorableFields(output.Ink{}, nil))

	noon := time.Date(2030, 1, 31, 13, 0, 0, 5000, time.FixedZone("", 3600))
	require.Equal(t, [][2]string{
		{"restorable", "from 0/10 (-) to 0/20 (2030-01-31T12:00:00.000005Z), then a gap"},
		{"restorable", "from 0/30 (-) to 1/0 (-)"},
	}, restorableFields(output.Ink{}, []postgres.Span{{From: 0x10, To: 0x20, ToTime: noon, Gap: true}, {From: 0x30, To: 1 << 32}}))
}

func TestAnExpiryIsPreviewedAsATrimOrADeletion(t *testing.T) {
	require.EqualValues(t, 7, requestOf(postgres.Release{ID: 7}).GetDeleteLog().GetLogId())
	trim := requestOf(postgres.Release{ID: 7, Before: 100}).GetTrimLog()
	require.EqualValues(t, 7, trim.GetLogId())
	require.EqualValues(t, 100, trim.GetBeforeLsn())
}
