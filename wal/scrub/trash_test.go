package scrub_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestReportsEntriesThatOnlyTheTrashNeeds(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Must(fsm.NewSetTrashWindow(1 << 40))
		kept := func(c *fsmpb.Command) []fragment.LogID {
			fsm.KeepInTrash(c, &fsmpb.KeepInTrash{TimeMicros: 1})
			return []fragment.LogID{w.Must(c).Trash.Kept.ID}
		}
		w.lose(key(6))
		x := w.start()
		trim := kept(fsm.NewTrim(w.log, 8, 13))
		kept(fsm.NewDeleteLog(w.log))
		require.Equal(t, []string{"missing " + key(6) + " log1 (in the trash) [6, 7)"}, problems(x.nextPass()))

		w.Must(fsm.NewPurgeTrash(trim))
		requireHealthy(t, x.nextPass())
	})
}
