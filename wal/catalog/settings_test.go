package catalog

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/topics"
)

// In the golden file, each setting has its own name as its value.
func TestShortKeysKeepTheirMeaning(t *testing.T) {
	require.Len(t, longKeys, len(topics.Settings)-1, "two settings have the same short key")
	golden, err := os.ReadFile("testdata/short_keys.json")
	require.NoError(t, err)
	settings, err := decodeSettings(string(golden))
	require.NoError(t, err)
	require.NotEmpty(t, settings)
	for name, value := range settings {
		require.Equal(t, value, name)
	}
	again, err := json.Marshal(renamed(settings, shortKeys))
	require.NoError(t, err)
	require.JSONEq(t, string(golden), string(again))
}
