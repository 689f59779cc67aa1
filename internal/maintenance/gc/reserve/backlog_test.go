package reserve

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestBacklogCountsEarlierFragments(t *testing.T) {
	var b backlog
	head := func(n, durable uint64) fragment.Head { return fragment.Head{Epoch: 1, N: n, Durable: durable} }
	require.EqualValues(t, fragment.FragmentBytes, b.add(head(6, 4), 60), "5 may be a full fragment")
	require.Zero(t, b.add(head(5, 4), 50))
	require.EqualValues(t, 110, b.add(head(7, 4), 70))
	require.Zero(t, b.add(fragment.Head{Epoch: 2, N: 7, Durable: 6}, 1), "another chain")
	b.stored(head(6, 4))
	require.EqualValues(t, 50, b.add(head(7, 4), 70))
	require.EqualValues(t, 70, b.add(head(8, 6), 80))
	require.Zero(t, b.add(head(7, 4), 70), "a repeated attempt has its old header")
	require.Len(t, b.chains[1].needs, 2)
}
