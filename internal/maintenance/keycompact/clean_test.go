package keycompact

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

var errInjected = errors.New("injected")

func injected(fragment.LogID) error { return errInjected }

func TestWhichNodeCleansALog(t *testing.T) {
	for name, c := range map[string]struct {
		chain    fragment.Epoch
		detached bool
		follower bool
		pass     Pass
		cleans   bool
	}{
		"its writer":                  {chain: myChain, follower: true, cleans: true},
		"not the leader, if written":  {chain: otherChain},
		"the leader, if not written":  {chain: otherChain, detached: true, cleans: true},
		"no follower, if not written": {chain: myChain, detached: true, follower: true},
		"any node in an eager pass":   {chain: otherChain, follower: true, pass: eager, cleans: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, anyDirt, func(w *world) {
				w.id = w.create("second", w.log().Config.Compaction, c.chain)
				w.append("a=1 a=2")
				if c.detached {
					w.do(fsm.NewDetach(w.id, w.log().Attachment, 3))
				}
				w.node.follower = c.follower
				time.Sleep(time.Hour)
				w.run(c.pass)
				require.Equal(w, c.cleans, w.log().Base != nil)
			})
		})
	}
}

// The first call of a run fails, then the second of the next run, and so on.
func TestFailedRunChangesNothing(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 b=1 a=2")
		w.run(eager)
		w.append("b=2 !a")
		w.append("b=3")

		failed := map[step]bool{}
		for nth := 0; !failed[stepSetBase]; nth++ {
			w.startCleaner(8<<20, "") // it remembers nothing, and so makes all calls
			calls := 0
			w.node.before = func(s step, _ fragment.LogID) error {
				calls++
				if calls != nth+1 {
					return nil
				}
				failed[s] = true
				return errInjected
			}
			require.ErrorIs(w, w.fail(eager), errInjected)
			w.heal()
			w.requireEntries("2:b=1 3:a=2 4:b=2 5:!a 6:b=3")
		}
		require.Len(w, failed, 8, "each kind of step has failed")

		w.run(eager)
		w.requireEntries("5:!a 6:b=3")
	})
}

func TestDamageStopsARun(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1")
		w.append("a=2")

		w.once(stepNext, func(id fragment.LogID) error { return &api.DataLossError{Log: id, From: 1, To: 2} })
		err := w.fail(eager)
		require.ErrorAs(w, err, new(*api.DataLossError))
		require.ErrorContains(w, err, "wpd verify")
		require.NotContains(w, err.Error(), "trim", "that would delete a copy")

		_, batches := w.node.find(w.id)
		bytes := batches[1].Bytes()
		bytes[len(bytes)-1] ^= 1
		require.ErrorIs(w, w.fail(eager), fragment.ErrCorrupt)
		bytes[len(bytes)-1] ^= 1

		w.once(stepWriteBase, func(fragment.LogID) error {
			w.once(stepNext, func(id fragment.LogID) error { return &api.DataLossError{Log: id, From: 1, To: 2} })
			return nil
		})
		err = w.fail(eager)
		require.ErrorContains(w, err, "read the new base back")
		require.NotErrorAs(w, err, new(*api.DataLossError), "the log has lost nothing")
	})
}

func TestBaseStaysIfOnlyTheAnswerIsLost(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 a=2")
		w.once(stepBaseIsSet, injected)
		_, err := w.cleaner.Run(w.Context(), eager)
		require.ErrorIs(w, err, errInjected)
		w.requireEntries("2:a=2")
		require.Zero(w, w.run(eager).Logs)
	})
}

func TestLogChangesDuringARun(t *testing.T) {
	const untouched = "1:a=1 2:b=1 3:a=2 4:b=2"
	hold := func(w *world) { w.do(fsm.NewSetHold(w.id, "h", 4)) }
	turnOff := func(w *world) { w.configure(func(c *fragment.Compaction) { c.Enabled = false }) }
	rival := func(w *world) {
		_, err := New(w.cleaner.cfg).Run(w.Context(), eager)
		require.NoError(w, err)
	}
	for name, c := range map[string]struct {
		pass   Pass
		at     step
		change func(*world)
		want   string
	}{
		"held":                     {background, stepSetBase, hold, untouched},
		"held, and tried again":    {eager, stepSetBase, hold, "2:b=1 3:a=2 4:b=2"},
		"turned off":               {eager, stepSetBase, turnOff, untouched},
		"collection is paused":     {eager, stepNext, func(w *world) { w.do(fsm.NewPauseCollection(true)) }, untouched},
		"trimmed while it is read": {background, stepNext, func(w *world) { w.trim(2) }, "3:a=2 4:b=2"},
		"trimmed at the end":       {background, stepSetBase, func(w *world) { w.trim(4) }, "4:b=2"},
		"appended to":              {background, stepNext, func(w *world) { w.append("a=3") }, "3:a=2 4:b=2 5:a=3"},
		"cleaned while it is read": {background, stepNext, rival, "3:a=2 4:b=2"},
		"cleaned at the end":       {background, stepSetBase, rival, "3:a=2 4:b=2"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, anyDirt, func(w *world) {
				w.append("a=1 b=1 a=2 b=2")
				time.Sleep(time.Hour)
				w.once(c.at, func(fragment.LogID) error {
					c.change(w)
					return nil
				})
				w.run(c.pass)
				w.requireEntries(c.want)
				for _, b := range w.bases() {
					require.Equal(w, w.log().Base.ID(), b.ID, "an unused base is left")
				}
			})
		})
	}
}

func TestFailingLogHoldsUpNoOther(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		failing := w.id
		w.append("a=1 a=2")
		w.id = w.create("second", w.log().Config.Compaction, myChain)
		w.append("b=1 b=2")
		w.node.before = func(_ step, id fragment.LogID) error {
			if id == failing {
				return errInjected
			}
			return nil
		}
		stats, err := w.cleaner.Run(w.Context(), eager)
		require.ErrorContains(w, err, `could not be cleaned: 1, among them log "table"`)
		require.EqualValues(w, 1, stats.Logs)
		w.requireEntries("2:b=2")

		w.do(fsm.NewDeleteLog(failing))
		w.run(eager)
	})
}

func TestBackgroundWaitsAnIntervalAfterAFailure(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 a=2")
		time.Sleep(time.Hour)
		w.once(stepWriteBase, injected)
		require.ErrorIs(w, w.fail(background), errInjected)

		time.Sleep(interval - time.Microsecond)
		require.ErrorIs(w, w.fail(background), errInjected, "the failure is still reported")
		time.Sleep(time.Microsecond)
		w.run(background)
		w.requireEntries("2:a=2")
	})
}

func TestWrongClockCleansNothing(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 a=2")
		w.node.clockOff = true
		require.ErrorContains(w, w.fail(eager), "its clock is 1h0m0s off")
	})
}

func TestBaseOfAnEarlierProcessIsDeletedAtOnce(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.cleaner.cfg.Alone = true
		created := fragment.Micros(time.Now().Add(-time.Hour).UnixMicro())
		w.do(fsm.NewCreateInternalLog(fsm.BaseName(w.id, 1), fsm.LogConfig{EntryBytesMax: 1}, created))
		w.do(fsm.NewCreateInternalLog(fsm.BaseName(w.id, 2), fsm.LogConfig{EntryBytesMax: 1}, now()+1))
		w.run(background)
		require.Len(w, w.bases(), 1)
	})
}

func TestAbandonedBaseIsDeleted(t *testing.T) {
	inWorld(t, anyDirt, func(w *world) {
		w.append("a=1 a=2")
		w.run(eager)
		newBase := func(n uint64) fragment.LogID {
			return w.do(fsm.NewCreateInternalLog(fsm.BaseName(w.id, 1<<32+n), fsm.LogConfig{EntryBytesMax: 1}, now())).ID
		}
		abandoned, inWork := newBase(0), newBase(1)
		w.do(fsm.NewAttach(inWork, otherChain, 1, 0, false))

		w.run(background)
		time.Sleep(abandonedAge - time.Microsecond)
		w.run(background)
		require.Len(w, w.bases(), 3)

		time.Sleep(time.Microsecond)
		w.run(background)
		require.Len(w, w.bases(), 2)
		l, _ := w.node.find(abandoned)
		require.Nil(w, l)
	})
}
