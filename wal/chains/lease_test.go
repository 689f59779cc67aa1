package chains_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

func TestNoFragmentStartsWithoutTheLease(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", fsm.LogConfig{})
		n.meta.setLease(false)
		answer := x.send()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := n.AwaitLease(ctx, x.Chain)
		require.ErrorIs(t, err, api.ErrUnavailable)
		require.NotContains(t, w.mem.Keys(""), fragment.ChainKey(x.Epoch, 2))

		time.AfterFunc(time.Second, func() { n.meta.setLease(true) })
		held, err := n.AwaitLease(t.Context(), x.Chain)
		require.NoError(t, err)
		require.True(t, held)
		require.NoError(t, answer.await())
	})
}

func TestWriterWithoutTheLeaseFindsTheSealInTheBucket(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.boot("n1") // without Watch, it does not hear of the takeover
		require.NoError(t, n.Open(t.Context()))
		w.start("n2")
		x := n.newLog("a", fsm.LogConfig{})
		n.meta.setLease(false)
		answer := x.send()
		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))

		require.ErrorIs(t, answer.await(), segment.ErrSealed)
		held, err := n.AwaitLease(t.Context(), x.Chain)
		require.NoError(t, err)
		require.False(t, held)
	})
}
