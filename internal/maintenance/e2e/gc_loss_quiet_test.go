package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestAcceptedLossIsCleanedBelowTheDirtyRatio(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		w.create("table", wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true, DirtyRatio: 0.9}})
		large := "a=" + strings.Repeat("x", 4000)
		w.put("table", "a=1 "+large)
		w.requireRepaired()
		fragments := w.put("table", "b=1 c=1")
		w.restart()
		w.lose(fragments[0])
		w.endLoss(true)
		w.requireRepaired()
		require.Equal(w, large+" c=1", w.words("table"))
	})
}
