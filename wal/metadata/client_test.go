package metadata

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type countingSource struct {
	Source
	confirmations int
}

func (s *countingSource) Confirm(context.Context) error {
	s.confirmations++
	return nil
}

func TestOneConfirmationServesOnlyEarlierArrivals(t *testing.T) {
	source := &countingSource{}
	c := &Client{Source: source}
	earlier := time.Now().Add(-time.Hour)
	later := time.Now().Add(time.Hour)

	require.NoError(t, c.ConfirmArrival(t.Context(), earlier))
	require.NoError(t, c.ConfirmArrival(t.Context(), earlier))
	require.Equal(t, 1, source.confirmations)
	require.NoError(t, c.ConfirmArrival(t.Context(), later))
	require.Equal(t, 2, source.confirmations)
	require.NoError(t, c.ConfirmArrival(t.Context(), time.Time{}))
	require.Equal(t, 3, source.confirmations, "a request that was not queued needs its own")
}
