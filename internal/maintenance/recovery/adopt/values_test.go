package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
)

func TestMarksTheLogsThatMayLackSpans(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		w.logOn(e, "plain", 3)
		id := w.logOn(e, "values", 3)
		w.must(fsm.NewCloseValueSpan(id, 0, 1, 3))
		w.detach(id)
		w.attach(id, e, 1)
		w.save()
		r := w.run(w.preview())
		require.EqualValues(t, 1, r.log("plain").UnknownValuesFrom(), "the base has no cut of the chain")
		require.EqualValues(t, 4, r.log("values").UnknownValuesFrom())

		w.base = newState(t, fsm.LevelServed)
		in := w.preview()
		in.Fresh = true
		r = w.run(in)
		require.EqualValues(t, 1, r.log("plain").UnknownValuesFrom())
		require.EqualValues(t, 1, r.log("values").UnknownValuesFrom())
	})
}
