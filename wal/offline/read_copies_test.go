package offline_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/segment"
)

// outrun is a store in which the writer of chain 1 is always ahead of a reader, up to object 100.
type outrun struct {
	segment.Store
	mu sync.Mutex
	w  *managed
	m  *model
}

func (s *outrun) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, n, err := fragment.ParseChainKey(key); err == nil {
		for s.w.cw.Durable() < min(n, 100) {
			s.w.write(1, s.m)
		}
	}
	return s.Store.ReadRange(ctx, key, offset, length)
}

func TestRebuildDoesNotFollowARunningWriter(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.write(3, a)
	r := copies.NewReader(&outrun{Store: w.store, w: w, m: a}, w.cluster, w.state)
	end, found, err := r.End(t.Context(), 1, a.id)
	require.NoError(t, err)
	require.True(t, found)
	require.EqualValues(t, 7, end.End)
}
