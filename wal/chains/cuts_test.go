package chains_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chains"
)

// requestCuts asks all writers to cut, and returns a function that reports whether a chain's writer has answered.
func (w *world) requestCuts(e fragment.Epoch) (done func() bool) {
	w.must(fsm.NewRequestCuts())
	var request uint64
	w.View(func(s *fsm.State) { request = s.Collection().CutsRequested })
	return func() bool { return w.chain(e).CutsDone >= request }
}

// cutEntries returns how many entries a node that does not write the chain finds in its cuts.
func (w *world) cutEntries(x *writer) int { return w.boot("reader").entries(x) }

func TestCutsOnRequest(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", fsm.LogConfig{})
		x.append(2)
		require.Empty(t, w.chain(x.Epoch).Cuts)
		asked := time.Now()
		w.await("the writer has cut", w.requestCuts(x.Epoch))
		require.Less(t, time.Since(asked), time.Second)
		require.Equal(t, 2, w.cutEntries(x))

		x.append(1)
		n.meta.cutOff.Store(true)
		done := w.requestCuts(x.Epoch)
		time.Sleep(10 * time.Second)
		require.False(t, done())
		n.meta.cutOff.Store(false)
		w.await("the writer has tried again", done)
		require.Equal(t, 3, w.cutEntries(x))
	})
}

func TestIdleChainIsCutByAge(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		x := w.start("n1").newLog("a", fsm.LogConfig{})
		x.append(2)
		appended := time.Now()
		w.await("the chain is cut", func() bool { return len(w.chain(x.Epoch).Cuts) > 0 })
		require.WithinRange(t, time.Now(), appended.Add(time.Minute), appended.Add(70*time.Second))
		require.Equal(t, 2, w.cutEntries(x))
	})
}

func TestSmallCutsAreMerged(t *testing.T) {
	const cuts = 40
	inWorld(t, func(t *testing.T, w *world) {
		x := w.start("n1").newLog("a", fsm.LogConfig{})
		for range cuts {
			x.append(1)
			require.NoError(t, x.Writer.CutNow(t.Context()))
		}
		x.append(1)
		w.await("cuts are merged", func() bool { return len(w.chain(x.Epoch).Cuts) < cuts })
		require.GreaterOrEqual(t, w.cutEntries(x), cuts)
	})
}

// noteGoneLogs adds the states of logs that are not attached to a chain, cuts it, and lets its node react.
func (w *world) noteGoneLogs(c *chains.Chain, from, to int) {
	for i := from; i < to; i++ {
		id, a := fragment.LogID(1000+i), fragment.Attachment(1000+i)
		_, err := c.Writer.Note(&fragment.Attached{Log: id, Attachment: a, Name: "gone", First: 1, Trim: 1}, fragment.LogState{Log: id, Attachment: a, End: 1})
		require.NoError(w.t, err)
	}
	require.NoError(w.t, c.Writer.Flush(w.t.Context()))
	require.NoError(w.t, c.Writer.CutNow(w.t.Context()))
	time.Sleep(time.Second)
}

func TestChainWithTooManyGoneLogsIsReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		c := n.newLog("a", fsm.LogConfig{}).Chain
		w.noteGoneLogs(c, 0, 4095)
		require.True(t, c.Alive())
		w.noteGoneLogs(c, 4095, 4096)
		n.awaitNewSharedChain(c)
		w.awaitSealed(c.Epoch)
	})
}

func TestChainWithLargeStatesIsReplacedOnlyIfThatHelps(t *testing.T) {
	before := chains.StateBytesMax
	chains.StateBytesMax = 1000
	t.Cleanup(func() { chains.StateBytesMax = before })
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		c := n.Shared()
		for i := range 300 {
			n.newLog(fmt.Sprint("log", i), fsm.LogConfig{})
		}
		w.noteGoneLogs(c, 0, 50)
		require.Greater(t, c.Writer.LastIndexBytes(), chains.StateBytesMax)
		require.True(t, c.Alive(), "most states would reappear on the next chain")
		w.noteGoneLogs(c, 50, 100)
		n.awaitNewSharedChain(c)
	})
}
