package link

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestPauseDrainsBothDirectionsAndHoldsNewTransfers(t *testing.T) {
	for _, last := range []string{"upload", "download"} {
		bubble.Test(t, func(t *testing.T) {
			l := newLink()
			sooner, later := begin(t, l.Up, mib), begin(t, l.Down, 1)
			if last == "upload" {
				sooner, later = later, sooner
			}
			time.AfterFunc(100*ms, func() { sooner.End(0) })
			time.AfterFunc(time.Second, func() { later.End(0) })
			began := time.Now()
			resume := l.Pause(t.Context())
			require.WithinRange(t, time.Now(), began.Add(time.Second), began.Add(time.Second+drainCheck), last)

			small := start(t.Context(), l.Up, Request{Bytes: 1})
			large := start(t.Context(), l.Down, Request{Bytes: mib})
			time.Sleep(time.Hour)
			require.True(t, small.waits())
			require.True(t, large.waits())
			resume()
			small.admitted(t)
			large.admitted(t)
		})
	}
}

func TestPauseLastsUntilEveryCallerResumes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLink()
		for range 2 {
			resumeFirst := l.Pause(t.Context())
			c := start(t.Context(), l.Up, Request{Bytes: mib})
			resumeSecond := l.Pause(t.Context())
			resumeFirst()
			require.True(t, c.waits())
			resumeSecond()
			c.admitted(t).End(0)
		}
	})
}

func TestPauseHoldsAlsoIfTheLinkDoesNotDrain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLink()
		begin(t, l.Up, mib)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		resume := l.Pause(ctx)
		require.Error(t, ctx.Err())
		c := start(t.Context(), l.Up, Request{Bytes: 1})
		require.True(t, c.waits())
		resume()
		c.admitted(t)
	})
}

func TestTransferCancelledInAPauseGivesBackWhatItHeld(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := limitedLink(mib)
		resume := l.Pause(t.Context())
		ctx, cancel := context.WithCancelCause(t.Context())
		calls := []*call{start(ctx, l.Up, Request{Bytes: mib}), start(ctx, l.Up, Request{Bytes: SmallBytes})}
		cancel(errGone)
		for _, c := range calls {
			require.False(t, c.waits())
			require.ErrorIs(t, c.err, errGone)
		}
		resume()
		used, _ := l.Up.queue.Usage()
		require.Zero(t, used)
	})
}
