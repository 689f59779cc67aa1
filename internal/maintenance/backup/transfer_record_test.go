package backup

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGoldenRecordOfATransfer(t *testing.T) {
	golden, err := os.ReadFile("testdata/record_from.json")
	require.NoError(t, err)
	r, err := decodeRecord("backup/records/0000000000000001", golden)
	require.NoError(t, err)
	require.ErrorContains(t, r.unfinished(), "s3://our-wal-backup")
	again, err := encodeChecked(r)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(again))
}
