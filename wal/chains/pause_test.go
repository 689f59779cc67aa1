package chains_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

func TestPauseFixesTheLastFragmentOfEachChain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		shared, own := n.newLog("shared", fsm.LogConfig{}), n.newLog("own", dedicated)
		slow := n.faults.Add(blobtest.Fault{Prefix: fragment.ChainKey(shared.Epoch, 2), Delay: 10 * time.Second})
		shared.send()
		require.NoError(t, slow.Wait(t.Context(), 1))

		p := n.Pauser()
		require.NoError(t, p.Begin(1, time.Minute))
		require.ErrorAs(t, p.Begin(2, time.Minute), new(*api.BusyError))
		p.Cancel(2)
		during := own.send()
		time.Sleep(5 * time.Second)
		require.Empty(t, during)

		last, err := p.Finish(t.Context(), 1)
		require.NoError(t, err)
		require.Equal(t, map[uint64]uint64{uint64(shared.Epoch): 2, uint64(own.Epoch): 1}, last)
		require.Contains(t, w.mem.Keys(""), fragment.ChainKey(shared.Epoch, 2))
		require.NoError(t, during.await())
	})
}

func TestPauseEndsByItself(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", fsm.LogConfig{})
		const limit = 2500 * time.Millisecond
		began := time.Now()
		require.NoError(t, n.Pauser().Begin(1, limit))
		x.append(1)
		require.Equal(t, limit, time.Since(began))
		_, err := n.Pauser().Finish(t.Context(), 1)
		require.ErrorIs(t, err, api.ErrUnavailable)
	})
}
