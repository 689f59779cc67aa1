package streams

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The metadata and fragments store this text, so it must keep its meaning.
func TestChangedTimeToLiveIsStable(t *testing.T) {
	const golden = `{"type":"text/plain","ttl":5,"kept":1790000060000000}`
	stored, changed, err := ChangeTTL(`{"type":"text/plain","ttl":3600}`, 5*time.Second, time.Unix(1_790_000_000, 0))
	require.NoError(t, err)
	require.True(t, changed)
	require.Equal(t, golden, stored)

	a, err := ParseAttributes(golden)
	require.NoError(t, err)
	require.Equal(t, Attributes{ContentType: "text/plain", TTL: new(int64(5)), KeptUntil: 1_790_000_060_000_000}, a)
}
