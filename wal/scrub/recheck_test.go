package scrub_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/wal/offline"
)

// accept does what wpd cluster accept-loss does.
func (w *world) accept() {
	w.t.Helper()
	r, err := offline.Verify(w.t.Context(), w.Store, offline.VerifyOptions{Chain: chaintest.Epoch, Options: offline.Options{Metadata: w.View}})
	require.NoError(w.t, err)
	objects, entries := r.Losses()
	w.Must(fsm.NewAcceptLoss(chaintest.Epoch, objects, entries))
}

func TestRepairEndsAProblemBeforeTheNextPass(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			w.Seal()
			if compacted {
				w.collect()
			}
			x := w.start()
			for _, lost := range w.Mem.Keys("") {
				restore := w.lose(lost)
				found := x.nextPass()
				if found.ProblemsTotal == 0 { // the scrub reads no checkpoint, and no garbage
					require.False(t, strings.HasPrefix(lost, "packs/"), lost)
					restore()
					continue
				}
				time.Sleep(5 * time.Minute)
				require.Equal(t, problems(found), problems(x.Status()), lost)
				restore()
				time.Sleep(2 * time.Minute)
				requireHealthy(t, x.Status())
				require.Empty(t, x.exported())
				require.Equal(t, found.Passes, x.Status().Passes)
			}
		})
	}
}

func TestAcceptanceEndsAProblemAtOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, n := range []uint64{6, 7, 10} {
			w.lose(key(n))
		}
		w.Trim(w.log, 7)
		x := w.start()
		require.Len(t, x.nextPass().Problems, 2)
		w.accept()
		require.Empty(t, x.exported())
		requireHealthy(t, x.Status())
		requireHealthy(t, x.nextPass())

		w.lose(key(8))
		require.Equal(t, []string{"missing " + key(6) + " log1 [6, 9)"}, problems(x.nextPass()), "the loss has grown")
	})
}

func TestAcceptanceEndsTheProblemsThatAreOnlyCounted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Fragments(220, 100, w.log)
		w.Cut()
		for n := uint64(14); n < 230; n += 2 {
			w.lose(key(n))
		}
		x := w.start()
		require.EqualValues(t, 108, x.nextPass().ProblemsTotal)
		w.accept()
		requireHealthy(t, x.Status())
	})
}
