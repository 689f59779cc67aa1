package wal

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestMain(m *testing.M) {
	testenv.Prepare()
	goleak.VerifyTestMain(m)
}

// TestGate: who waits for the gate stops when its context ends.
func TestGate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newGate()
		require.NoError(t, g.lock(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := g.lock(ctx)
		require.ErrorIs(t, err, api.ErrUnavailable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		g.unlock()
		require.NoError(t, g.lock(t.Context()))
	})
}
