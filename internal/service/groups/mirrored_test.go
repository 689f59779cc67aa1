package groups

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGoldenMirroredOffset(t *testing.T) {
	text, err := os.ReadFile("testdata/mirrored.hex")
	require.NoError(t, err)
	stored, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	require.NoError(t, err)
	e := entry{base: 5, term: 9, records: []record{
		{name: "b", keep: true, used: 1000, offsets: []Offset{{Log: 3, Next: 300, Metadata: "m", Epoch: epochMirrored, Time: 900}}},
	}}
	require.Equal(t, stored, e.encode())
	got, err := decodeEntry(stored)
	require.NoError(t, err)
	require.Equal(t, e, got)
}
