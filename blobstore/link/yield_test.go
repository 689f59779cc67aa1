package link

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestExpediteAdmitsOnePieceAtATime(t *testing.T) {
	for name, end := range map[string]func(done func()){
		"until it is done": func(done func()) { done() },
		"for a while":      func(func()) { time.Sleep(expediteMax) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l := limitedLink(pieces * mib)
				done := l.Expedite()
				first := begin(t, l.Up, mib)
				second := start(t.Context(), l.Up, Request{Bytes: mib})
				require.True(t, second.waits())
				begin(t, l.Up, SmallBytes).End(0)

				end(done)
				second.admitted(t).End(0)
				first.End(0)
				done()
				require.EqualValues(t, pieces*mib, l.Up.Bytes())
				require.Zero(t, l.Up.estimate.expedited)
			})
		})
	}
}

func TestExpediteLeavesALinkWithoutBottleneckAlone(t *testing.T) {
	l := newLink()
	defer l.Expedite()()
	require.EqualValues(t, limitMax, l.Up.Bytes())
	Of("a local store").Expedite()()
}

func TestOversizedBackgroundTransfersRest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(mib).Up
		pack := Request{Bytes: 8 * mib, Background: true}
		first := start(t.Context(), up, pack).admitted(t)
		second := start(t.Context(), up, pack)
		time.Sleep(time.Second)
		first.End(pack.Bytes)
		require.True(t, second.waits())

		begin(t, up, 8*mib).End(0) // a client's transfer does not wait
		time.Sleep(time.Second - ms)
		require.True(t, second.waits())
		time.Sleep(ms)
		second.admitted(t).End(0)
	})
}

func TestProbeDoesNotTimeAnOversizedBackgroundTransfer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(mib).Up
		change(up, func(e *estimate) {
			e.rate = 8 * mib
			e.size = mib / 4
			e.beginProbe(time.Now(), targetInitial)
		})
		carry := func(r Request, took time.Duration) {
			transfer := start(t.Context(), up, r).admitted(t)
			time.Sleep(took)
			transfer.End(r.Bytes)
		}
		carry(Request{Bytes: 8 * mib, Background: true}, time.Second)
		carry(Request{Bytes: mib / 4}, 50*ms)
		require.Equal(t, 50*ms, up.estimate.unloaded)
		require.Less(t, up.Bytes(), int64(2*mib))
	})
}

func TestBackgroundWorkDoesNotFillAGuessedLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLink()
		change(l.Up, func(e *estimate) { e.foundBottleneck(time.Now(), 5*mib) })
		require.EqualValues(t, limitInitial, l.Down.Bytes())
		read := Request{Bytes: mib / 2, Background: true}
		var admitted []*Transfer
		for range 3 {
			admitted = append(admitted, start(t.Context(), l.Down, read).admitted(t))
		}
		fourth := start(t.Context(), l.Down, read)
		require.True(t, fourth.waits())
		for _, transfer := range admitted {
			transfer.End(0)
		}
		fourth.admitted(t).End(0)
		used, _ := l.Down.queue.Usage()
		require.Zero(t, used)
	})
}
