package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
)

// The metadata were saved in the middle of a handover.
func TestOnlyTheNextStayCanContradictADetach(t *testing.T) {
	detached := &fsm.Log{First: 1, Extents: []fsm.Extent{{Attachment: 1, First: 1, End: 5}}}
	contradicted := func(stays ...offline.FoundStay) bool { return new(adoption).contradicted(detached, stays) }
	second := offline.FoundStay{Attachment: 2, First: 5, End: 9}
	third := offline.FoundStay{Attachment: 3, First: 9, End: 12}
	require.False(t, contradicted(second, third))
	require.True(t, contradicted(third), "LSNs 5 to 8 lie in no stay")
	require.True(t, contradicted(offline.FoundStay{Attachment: 1, First: 1, End: 6}, second))
}
