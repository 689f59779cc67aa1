package collect

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

func TestReplacedBaseConcernsOnlyItsLogAndForks(t *testing.T) {
	const replaced, unknown = 10, 11
	b := &baseCheck{seen: map[fragment.LogID]seenBase{replaced: {origin: 1}}}
	own := &fsm.Log{ID: 1, Base: &fragment.Base{Log: 20}}
	other := &fsm.Log{ID: 2, Base: &fragment.Base{Log: 21}}
	fork := &fsm.Log{ID: 12, Base: &fragment.Base{Log: 22}, Fork: &fragment.Fork{Ancestors: []fragment.Ancestor{{Log: 1}}}}
	require.True(t, b.mayFollow(own, replaced))
	require.True(t, b.mayFollow(fork, replaced))
	require.False(t, b.mayFollow(other, replaced))
	require.True(t, b.mayFollow(other, unknown))
}
