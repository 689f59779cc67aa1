package clienttest

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/largevalue"
)

func (l valueLog) first() wpd.LSN {
	info, err := l.Info(l.t.Context())
	require.NoError(l.t, err)
	return info.First
}

func (l valueLog) runGC(c *testcluster.Cluster) {
	_, err := c.Client().RunGC(l.t.Context())
	require.NoError(l.t, err)
}

// expireAndTrim drops all entries of a log, after its unfinished values have lost their protection.
func expireAndTrim(t *testing.T, c *testcluster.Cluster, l valueLog) {
	time.Sleep(largevalue.IdleMax + time.Second)
	l.runGC(c)
	require.NoError(t, l.Trim(t.Context(), l.tail()))
	require.Equal(t, l.tail(), l.first())
}

// trimmers has each way to drop the entries before an LSN. None uses the writer that has appended them.
func trimmers(c *testcluster.Cluster) map[string]func(l valueLog, keep wpd.LSN) {
	snapshot := func(l valueLog, next wpd.LSN) {
		_, err := l.SaveSnapshot(l.t.Context(), wpd.Before(next), strings.NewReader("state"), wpd.SnapshotOptions{Trim: true})
		require.NoError(l.t, err)
	}
	hold := func(l valueLog, from wpd.LSN) {
		_, err := l.Hold(l.t.Context(), "hold", from)
		require.NoError(l.t, err)
	}
	return map[string]func(valueLog, wpd.LSN){
		"trim":     func(l valueLog, keep wpd.LSN) { require.NoError(l.t, l.Trim(l.t.Context(), keep)) },
		"snapshot": snapshot,
		"hold-and-snapshot": func(l valueLog, keep wpd.LSN) {
			hold(l, keep)
			snapshot(l, l.tail())
		},
		"hold-and-retention": func(l valueLog, keep wpd.LSN) {
			hold(l, keep)
			require.NoError(l.t, l.Configure(l.t.Context(), func(c *wpd.LogConfig) { c.RetentionAge = time.Microsecond }))
			time.Sleep(time.Millisecond)
			l.runGC(c)
		},
	}
}

func TestNoTrimCutsTheValueThatItKeeps(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ways := trimmers(c)
		ways["successor"] = func(l valueLog, keep wpd.LSN) {
			require.NoError(t, l.withWriter(wpd.Exclusive()).w.Trim(t.Context(), keep))
		}
		ways["fork"] = func(l valueLog, keep wpd.LSN) {
			fork, err := l.Fork(t.Context(), l.Name()+"-fork", wpd.ForkOptions{})
			require.NoError(t, err)
			require.NoError(t, fork.Trim(t.Context(), keep))
			require.EqualValues(t, 2, valueLog{Log: fork, t: t}.first())
			require.NoError(t, l.Trim(t.Context(), keep))
		}
		for name, trim := range ways {
			for place, at := range map[string]struct {
				between int     // entries after the second chunk
				back    wpd.LSN // from the final entry to the LSN to keep
			}{"final": {0, 0}, "chunk": {0, 2}, "final-of-mixed": {3, 0}, "other-entry": {3, 4}} {
				l := newValueLog(t, c.Client(), name+"-"+place, smallEntries, wpd.ProducerID("primary"), wpd.Exclusive())
				l.append("dropped")
				lsn := l.appendValue(l.halves(func() {
					for range at.between {
						l.append("between")
					}
				}))
				l.append("kept")
				trim(l, lsn-at.back)
				require.EqualValues(t, 2, l.first(), l.Name())
				l.wantValue(lsn, randomBytes(800))
			}
		}
	})
}

func TestNoTrimCutsAValueThatIsBeingAppended(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		for name, trim := range trimmers(c) {
			l := newValueLog(t, c.Client(), name, smallEntries)
			l.append("dropped")
			lsn := l.appendValue(l.halves(func() {
				l.append("between")
				trim(l, l.tail())
			}))
			require.EqualValues(t, 2, l.first(), name)
			l.wantValue(lsn, randomBytes(800))
		}
	})
}

func TestRetentionKeepsOrDropsWholeValues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		config := smallEntries
		config.RetentionBytes = 1
		l := newValueLog(t, c.Client(), "log", config)
		for range 3 {
			first := l.tail()
			lsn := l.appendValue(bytes.NewReader(randomBytes(800)))
			l.runGC(c)
			l.runGC(c)
			require.Equal(t, first, l.first())
			l.wantValue(lsn, randomBytes(800))
		}
	})
}

// The first writer stands for a program that has died in the middle of a value.
func TestSuccessorEndsTheProtectionOfUnfinishedValues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		l := newValueLog(t, testcluster.New(t, 1).Client(), "log", smallEntries, wpd.Exclusive())
		_, err := l.w.AppendValue(ctx, l.halves(func() {
			next := l.withWriter(wpd.Exclusive())
			next.append("a")
			require.NoError(t, next.w.Trim(ctx, l.tail()))
			require.Equal(t, l.tail(), l.first())
		}), nil)
		require.ErrorAs(t, err, new(*wpd.FencedError))
	})
}

func TestValueThatTimesOutReleasesItsSpanLater(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		l := newValueLog(t, c.Client(), "log", smallEntries)
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		_, err := l.w.AppendValue(short, l.halves(func() { c.Pause(0) }), nil)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Second, time.Since(began))

		time.Sleep(time.Minute)
		closed := make(chan error)
		go func() { closed <- l.w.Close() }()
		time.Sleep(time.Second)
		c.Resume(0)
		require.NoError(t, <-closed)
		l.withWriter().append("a")
		require.NoError(t, l.Trim(t.Context(), l.tail()))
		require.Equal(t, l.tail(), l.first())
	})
}

// The last chunk's index would lead into the other value, which the trim drops.
func TestTrimBehindScatteredChunksOfAFailedValue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newValueLog(t, testcluster.New(t, 1).Client(), "log", smallEntries)
		interrupted := l.halves(func() { l.appendValue(bytes.NewReader(randomBytes(2000))) })
		_, err := l.w.AppendValue(t.Context(), io.MultiReader(interrupted, iotest.ErrReader(io.ErrUnexpectedEOF)), nil)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.NoError(t, l.w.Flush(t.Context()))
		require.NoError(t, l.Trim(t.Context(), l.tail()))
		require.Equal(t, l.tail(), l.first())
	})
}

func TestSpanMustEndBeforeTheTail(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		l := newValueLog(t, c.Client(), "log", smallEntries)
		l.append("a")
		spans := c.Client().Service()
		err := spans.SetValueSpan(t.Context(), largevalue.Span{Log: l.ID(), First: 1, Last: 2})
		require.ErrorAs(t, err, new(*wpd.BeyondTailError))
	})
}
