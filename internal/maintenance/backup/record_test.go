package backup

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

func TestGoldenRecord(t *testing.T) {
	const key = "backup/records/0000000000000007"
	golden, err := os.ReadFile("testdata/record.json")
	require.NoError(t, err)
	r, err := decodeRecord(key, golden)
	require.NoError(t, err)
	again, err := json.Marshal(r)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(again)+"\n")

	for key, want := range map[string]bool{
		fragment.ClusterKey:                                             false,
		fragment.ChainKey(12, 900):                                      false,
		fragment.ChainKey(11, 4):                                        false,
		fragment.ChainKey(11, 5):                                        true,
		fragment.ChainKey(13, 0):                                        true,
		fragment.IndexKey(11, 1, 5, 0):                                  false,
		fragment.IndexKey(11, 1, 6, 0):                                  true,
		fragment.IndexKey(checkpoint.GuardEpoch, 1, 2, 0):               false,
		fragment.PackKey(3, fragment.Job{Incarnation: 1, Index: 99}, 1): false,
		fragment.PackKey(3, fragment.Job{Incarnation: 2, Index: 41}, 1): true,
		checkpoint.ID{Incarnation: 2, Index: 40}.Key():                  false,
		checkpoint.ID{Incarnation: 2, Index: 41}.PartKey(0):             true,
	} {
		require.Equal(t, want, r.uncommitted(key), key)
	}

	_, err = decodeRecord(key, golden[:len(golden)/2])
	require.ErrorIs(t, err, fragment.ErrCorrupt)
	_, err = decodeRecord(key, []byte(strings.Replace(string(golden), `"version":1`, `"version":3`, 1)))
	var newer *fragment.VersionError
	require.ErrorAs(t, err, &newer)
}

func TestGoldenSummary(t *testing.T) {
	golden, err := os.ReadFile("testdata/summary.json")
	require.NoError(t, err)
	s, err := decodeSummary(summaryKey, golden)
	require.NoError(t, err)
	again, err := encodeChecked(s)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(again))

	_, err = decodeSummary(summaryKey, golden[:len(golden)/2])
	require.ErrorIs(t, err, fragment.ErrCorrupt)
}
