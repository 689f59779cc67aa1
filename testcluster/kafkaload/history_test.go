package kafkaload

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHistoryFindsViolations(t *testing.T) {
	h := newGroupHistory(2)
	require.NoError(t, h.own(1, "a", []byte{0}))
	require.NoError(t, h.own(1, "b", []byte{1}))
	require.ErrorContains(t, h.own(1, "b", []byte{0}), "both a and b")
	require.NoError(t, h.process(0, 0, 5))
	require.NoError(t, h.process(0, 2, 9))
	require.ErrorContains(t, h.process(0, 10, 11), "[9, 10)")

	first, late, last := h.begin(0, 1, 2), h.begin(0, 1, 3), h.begin(0, 1, 5)
	require.NoError(t, h.accept(first))
	require.NoError(t, h.accept(last))
	check := func(c *commit) error { return h.fetched(0, h.answered(0), c.number, c.offset) }
	require.NoError(t, check(last))
	require.NoError(t, check(late))
	require.ErrorContains(t, check(first), "is lost")
	require.ErrorContains(t, check(&commit{}), "is lost")
	require.ErrorContains(t, check(&commit{number: 3, offset: 6}), "no member made")

	require.NoError(t, h.own(2, "b", []byte{0, 1}))
	require.NoError(t, h.accept(h.begin(0, 2, 9)))
	require.ErrorContains(t, check(late), "is lost")
	stale := h.begin(0, 1, 6)
	require.ErrorContains(t, check(stale), "stale")
	require.ErrorContains(t, h.accept(stale), "after a later one")
}

func TestHistoryOfAnIncrementalGroup(t *testing.T) {
	h := newGroupHistory(2)
	h.incremental = true
	require.NoError(t, h.own(1, "a", []byte{0, 1}))
	require.NoError(t, h.own(2, "a", []byte{0}))
	require.NoError(t, h.own(2, "b", []byte{1}))
	require.NoError(t, h.accept(h.begin(0, 1, 5)))
	require.Error(t, h.accept(h.begin(1, 1, 5)))
}
