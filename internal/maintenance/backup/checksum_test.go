package backup

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func readGolden(t *testing.T, name string) []byte {
	b, err := os.ReadFile("testdata/" + name)
	require.NoError(t, err)
	return b
}

func TestNoFlippedBitChangesWhatIsRead(t *testing.T) {
	const runKey = "backup/runs/0000000000000009-000001b8dac5b4fa-0000000000000028"
	asRecord := func(b []byte) (any, error) { return decodeRecord(recordKey(13), b) }
	owner := &record{Cluster: "0102030405060708090a0b0c0d0e0f10", Incarnation: 2}
	for name, decode := range map[string]func([]byte) (any, error){
		"record_checksum.json": asRecord,
		"record_history.json":  asRecord,
		"record_lost.json":     asRecord,
		"run.json":             func(b []byte) (any, error) { return owner.decodeRun(runKey, b) },
		"summary_sizes.json":   func(b []byte) (any, error) { return decodeSummary(summaryKey, b) },
	} {
		golden := readGolden(t, name)
		want, err := decode(golden)
		require.NoError(t, err, name)
		for bit := range 8 * len(golden) {
			flipped := bytes.Clone(golden)
			flipped[bit/8] ^= 1 << (bit % 8)
			got, err := decode(flipped)
			if err == nil && name == "record_checksum.json" { // the bit has renamed the optional checksum
				require.Equal(t, want, got, "%s", flipped)
				continue
			}
			require.ErrorIs(t, err, fragment.ErrCorrupt, "%s", flipped)
		}
	}
}

func TestGoldenRecordsWithChecksums(t *testing.T) {
	for _, name := range []string{"record_checksum.json", "record_lost.json"} {
		r, err := decodeRecord(recordKey(13), readGolden(t, name))
		require.NoError(t, err)
		again, err := encodeChecked(r)
		require.NoError(t, err)
		require.Equal(t, string(readGolden(t, name)), string(again))
	}

	// Earlier releases decode a record like this.
	var with, without record
	require.NoError(t, json.Unmarshal(readGolden(t, "record_checksum.json"), &with))
	require.NoError(t, json.Unmarshal(readGolden(t, "record.json"), &without))
	require.Equal(t, without, with)

	with.State = stateRecovered
	b, err := encodeChecked(with)
	require.NoError(t, err)
	_, err = decodeRecord(recordKey(13), bytes.Replace(b, []byte(`"index":40`), []byte(`"index":41`), 1))
	require.NoError(t, err, "a node still starts on the bucket")
}
