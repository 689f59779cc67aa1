package api

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Users store marks, so these texts must keep their meaning.
func TestHistoryMarksAreStable(t *testing.T) {
	for text, m := range map[string]HistoryMark{"17": {}, "17h6a1b2c3": {17, 0x6a1b2c3}, "17h6a1b2c3n25": {25, 0x6a1b2c3}} {
		require.Equal(t, text, "17"+m.Ending(17))
		rest, cut := CutHistory(text, 17)
		require.Equal(t, "17", rest)
		require.Equal(t, m, cut)
		parsed, err := ParseHistory(m.String())
		require.NoError(t, err)
		require.Equal(t, m, parsed)
	}
}

func TestMalformedHistoryIsRefused(t *testing.T) {
	for _, text := range []string{"h", "h0n5", "h30n5", "h6a1b2c3", "h6a1b2c3n", "h6a1b2c3n1", "h6A1b2c3n5", "h06a1b2c3n5", "h6a1b2c3n5x", "xh6a1b2c3n5", "hfffffffffffffffffn5"} {
		_, err := ParseHistory(text)
		require.ErrorIs(t, err, ErrInvalid, text)
	}
}
