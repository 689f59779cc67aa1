package link

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// move has each transfer report so many bytes every 100 ms, for a time.
func move(d time.Duration, bytes int, transfers ...*Transfer) {
	for range d / (100 * ms) {
		time.Sleep(100 * ms)
		for _, transfer := range transfers {
			transfer.Moved(bytes)
		}
	}
}

func TestHungTransferStopsCountingOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(mib).Up
		hung := begin(t, up, mib)
		second := start(t.Context(), up, Request{Bytes: mib})
		time.Sleep(overdueMin - ms)
		require.True(t, second.waits())
		time.Sleep(ms)
		second.admitted(t)

		hung.End(0)
		require.True(t, start(t.Context(), up, Request{Bytes: mib}).waits())
	})
}

func TestTransfersThatShareASlowLinkKeepCounting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(16 * mib).Up
		a, b := begin(t, up, 8*mib), begin(t, up, 8*mib)
		next := start(t.Context(), up, Request{Bytes: mib})
		move(3*overdueMin, 64<<10, a, b)
		require.False(t, a.Crawls())
		require.True(t, next.waits())

		time.Sleep(2 * overdueMin) // nothing moves any more
		next.admitted(t)
	})
}

func TestTransferThatCrawlsAloneStopsCounting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(8 * mib).Up
		alone := begin(t, up, 8*mib)
		next := start(t.Context(), up, Request{Bytes: mib})
		move(overdueMin-100*ms, 64<<10, alone)
		require.False(t, alone.Crawls())
		require.True(t, next.waits())
		move(100*ms, 64<<10, alone)
		require.True(t, alone.Crawls())
		next.admitted(t)

		alone.Sent()
		require.False(t, alone.Crawls(), "its time counts from when it was sent")
	})
}

func TestQueuedUntilTheLinkHasCarriedItsShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := newLink().Up
		ahead, silent := begin(t, up, mib), begin(t, up, mib)
		require.False(t, silent.Queued(time.Second), "nothing has moved")
		move(100*ms, mib, ahead)
		ahead.End(mib)
		require.True(t, silent.Queued(time.Second))
		time.Sleep(time.Second + ms)
		require.False(t, silent.Queued(time.Second), "the link is idle")
		require.True(t, silent.Queued(2*time.Second))

		begin(t, up, mib).End(mib)
		require.False(t, silent.Queued(2*time.Second), "a later transfer has passed it")
	})
}

func TestQueuedForAsLongAsTheKnownRateNeeds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(2 * mib).Up
		change(up, func(e *estimate) {
			e.backedUp = true
			e.rate = 2 * mib
		})
		first, second := begin(t, up, mib), begin(t, up, mib)
		time.Sleep(500 * ms)
		require.False(t, first.Queued(0))
		require.True(t, second.Queued(0))
		time.Sleep(500 * ms)
		require.False(t, second.Queued(0))
	})
}

func TestRepeatsAndHedgesAreNoAdvance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := newLink().Up
		hedged := begin(t, up, mib)
		hedged.Moved(mib)
		hedged.Moved(mib)
		start(t.Context(), up, Request{Bytes: mib, Repeat: true}).admitted(t).Moved(mib)
		require.Equal(t, State{InFlight: 2 * mib, Moved: 3 * mib, Advanced: mib, JustSent: 3 * mib}, up.State())
		time.Sleep(time.Second + ms)
		require.Zero(t, up.State().JustSent)
	})
}

func TestUploadsAreBoundedByWhatTheirConnectionsTake(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLink()
		begin(t, l.Down, 8*mib).Moved(mib)
		require.EqualValues(t, limitMax, l.Down.Bytes())

		upload := begin(t, l.Up, 32*mib)
		upload.Moved(mib / 2)
		upload.Moved(mib / 2)
		require.EqualValues(t, 16*mib+4*4*mib, l.Up.Bytes(), "4 s at 4 MiB/s")
		next := start(t.Context(), l.Up, Request{Bytes: mib})

		time.Sleep(sendInterval + ms)
		upload.Moved(mib / 2)
		require.EqualValues(t, 32*mib, l.Up.Bytes(), "it never falls")
		require.True(t, next.waits())
		upload.Moved(mib)
		require.EqualValues(t, 40*mib, l.Up.Bytes())
		next.admitted(t)
	})
}

func TestVerySlowLinkIsFoundFromProgress(t *testing.T) {
	for name, c := range map[string]struct {
		moving, silent int // transfers of 8 MiB
		bytes          int // that each moves in 100 ms
		found          bool
	}{
		"a slow link":           {moving: 2, bytes: 64 << 10, found: true},
		"one bad connection":    {moving: 1, bytes: 64 << 10},
		"a part of the load":    {moving: 2, silent: 3, bytes: 64 << 10},
		"many slow connections": {moving: 12, bytes: 64 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l := newLink()
				var transfers []*Transfer
				for range c.moving + c.silent {
					transfers = append(transfers, begin(t, l.Down, 8*mib))
				}
				move(overloadLatency, c.bytes, transfers[:c.moving]...)
				require.EqualValues(t, limitMax, l.Down.Bytes())
				move(100*ms, c.bytes, transfers[:c.moving]...)
				if !c.found {
					require.EqualValues(t, limitMax, l.Down.Bytes())
					return
				}
				require.EqualValues(t, limitMin, l.Down.Bytes())
				require.EqualValues(t, limitInitial, l.Up.Bytes())
			})
		})
	}
}

// The size of an object is not known before it is read, so the expected bytes can be far below the real load.
func TestReadsLargerThanExpectedCountInFull(t *testing.T) {
	const reads, steps = 3, 28
	for name, c := range map[string]struct {
		bytes   int // that each moves in 100 ms
		limited bool
	}{
		"a slow link":      {bytes: 150 << 10, limited: true},
		"slow connections": {bytes: 300 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				down := newLink().Down
				var transfers []*Transfer
				for range reads {
					transfers = append(transfers, begin(t, down, 2<<10))
				}
				move(steps*100*ms, c.bytes, transfers...)
				for _, transfer := range transfers {
					transfer.End(steps * int64(c.bytes))
				}
				require.Equal(t, c.limited, down.Bytes() < limitMax)
			})
		})
	}
}
