package segment

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

// A sealer that resumes after collection creates a fragment from a record that never committed.
// A follower with stale metadata must not show it.
func TestWalkChecksRecoveredFragments(t *testing.T) {
	s := newStore()
	record := journal.Record{Seq: 1, Fragment: 1, Head: batchRecordHead(1), Body: makeBatch(1, 1, 1, 1, 1, 10).Bytes()}
	tail := TailOf(journal.Held{Intact: true, Last: 1, Records: []journal.Record{record}})
	_, err := Seal(t.Context(), s, SealRequest{Chain: testChain, Sealer: testSealer, Tail: tail})
	require.NoError(t, err)

	f := newWatcher(testChain, nil)
	require.ErrorIs(t, f.Walk(t.Context(), s, WalkOptions{Fresh: func(context.Context) error { return ErrStale }}), ErrStale)
	require.Empty(t, f.ends)

	require.NoError(t, f.Walk(t.Context(), s, WalkOptions{}))
	require.Equal(t, map[stay]fragment.LSN{{1, 1}: 2}, f.ends)
}
