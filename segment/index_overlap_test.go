package segment

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestSealIndexThatRepeatsACut(t *testing.T) {
	b := build(t, 10, Options{CutFragments: 4}, threeLogs)
	exact, err := Seal(t.Context(), b.store, b.request(8))
	require.NoError(t, err)
	r := b.request(8)
	r.Cuts = b.cuts[:1]
	overlapping, err := Seal(t.Context(), b.store, r)
	require.NoError(t, err)
	require.Less(t, overlapping.Content.From, b.cuts[1].To)

	last := fragment.Cut{From: b.cuts[1].To, To: overlapping.At, Index: overlapping.Index}
	got, err := ReadIndex(t.Context(), b.store, testChain, append(b.cuts, last))
	require.NoError(t, err)
	require.Equal(t, last.From, got.From)
	require.Equal(t, exact.Content.Logs, got.Logs)
}
