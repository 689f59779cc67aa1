package keycompact

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

var errDiskFull = errors.New("the disk is full")

func TestBaseMustFitOnTheDisk(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.appendValues("a a a a", 200<<10)
		time.Sleep(time.Hour)

		w.disk.headroom = 400 << 10 // half of it is left to appends
		w.once(stepCreateBase, injected)
		require.ErrorAs(w, w.fail(background), new(*spaceError), "it is refused before it writes")
		w.heal()

		w.disk.headroom = 600 << 10 // less than the input
		require.EqualValues(w, 3, w.run(background).Removed, "with room, it does not wait for an interval")
	})
}

func TestDiskFillsDuringARun(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 a=2")
		w.once(stepOpenBase, func(fragment.LogID) error {
			w.disk.full = errDiskFull
			return nil
		})
		require.ErrorAs(w, w.fail(eager), new(*spaceError))
	})
}

func TestReserveIsOnlyForALogThatShrinks(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		*w.disk = fakeDisk{full: errDiskFull, forBases: 2 << 20}
		w.appendValues("a b c", 200<<10)
		require.ErrorIs(w, w.fail(eager), errDiskFull)

		onReserve := Pass{OnReserve: true}
		require.Zero(w, w.run(onReserve).Logs)
		require.Zero(w, w.run(onReserve).ReadBytes, "it remembers that nothing is gained")

		w.appendValues("a b c", 200<<10)
		require.EqualValues(w, 3, w.run(onReserve).Removed)
		require.True(w, w.bases()[0].Config.Dedicated, "the shared chain waits for space")
	})
}
