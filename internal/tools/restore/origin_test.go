package restore

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The text is stored with an importing log, and a later release resumes from it.
func TestOriginText(t *testing.T) {
	const stored = "backup of shop/orders at unknown (run 7f3a 0000002a)"
	o := origin{name: "shop/orders", time: undated, run: "7f3a", choice: 42}
	require.Equal(t, stored, o.String())
	parsed, ok := parseOrigin(stored)
	require.True(t, ok)
	require.Equal(t, o, parsed)

	for _, other := range []string{
		"",
		"Kafka cluster a, topic id none",
		"backup of shop/orders",
		"backup of shop/orders at unknown (run 7f3a 2a)",
		stored + " and more",
	} {
		_, ok := parseOrigin(other)
		require.False(t, ok, other)
	}
}

func TestSpellings(t *testing.T) {
	require.Equal(t, []string{"orders"}, spellings("orders"))
	require.Equal(t, []string{"shop/orders"}, spellings("shop/orders"))
	require.Equal(t, []string{"shop..orders", "shop/orders"}, spellings("shop..orders"), "the name itself comes first")
}
