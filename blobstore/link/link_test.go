package link

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

const (
	mib = 1 << 20
	ms  = time.Millisecond
)

var errGone = errors.New("the caller is gone")

func newLink() Link {
	metrics := func() Metrics {
		return Metrics{
			Limit:       prometheus.NewGauge(prometheus.GaugeOpts{Name: "limit"}),
			Rate:        prometheus.NewGauge(prometheus.GaugeOpts{Name: "rate"}),
			FullSeconds: prometheus.NewCounter(prometheus.CounterOpts{Name: "full"}),
			WaitSeconds: prometheus.NewCounter(prometheus.CounterOpts{Name: "wait"}),
		}
	}
	return New(metrics(), metrics())
}

// change edits a direction's estimate, and publishes the result.
func change(l *Limit, edit func(*estimate)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	edit(&l.estimate)
	l.publishLocked()
}

// limitedLink returns a link whose uploads have a limit. Transfers that deliver nothing leave that as it is.
func limitedLink(bytes int64) Link {
	l := newLink()
	change(l.Up, func(e *estimate) { e.applyLimit(time.Now(), mib, bytes) })
	return l
}

// call is a call of Begin.
type call struct {
	returned chan struct{}
	transfer *Transfer
	err      error
}

// start calls Begin, and returns once that has returned or waits.
func start(ctx context.Context, l *Limit, r Request) *call {
	c := &call{returned: make(chan struct{})}
	go func() {
		defer close(c.returned)
		c.transfer, c.err = l.Begin(ctx, r)
	}()
	synctest.Wait()
	return c
}

func (c *call) waits() bool {
	synctest.Wait()
	select {
	case <-c.returned:
		return false
	default:
		return true
	}
}

// admitted returns the transfer of a call that must have succeeded by now.
func (c *call) admitted(t *testing.T) *Transfer {
	t.Helper()
	require.False(t, c.waits(), "the transfer waits")
	require.NoError(t, c.err)
	return c.transfer
}

// begin begins a transfer that must not wait.
func begin(t *testing.T, l *Limit, bytes int64) *Transfer {
	t.Helper()
	return start(t.Context(), l, Request{Bytes: bytes}).admitted(t)
}

// backlog is a link that carries one transfer at a time, and on which the others wait.
type backlog struct {
	t       *testing.T
	up      *Limit
	current *Transfer
	names   map[*call]string
}

func newBacklog(t *testing.T) *backlog {
	up := limitedLink(SmallBytes).Up
	return &backlog{t: t, up: up, current: begin(t, up, mib), names: make(map[*call]string)}
}

func (b *backlog) add(r Request, names ...string) {
	for _, name := range names {
		b.names[start(b.t.Context(), b.up, r)] = name
	}
}

// drain ends one transfer after the other, and returns the order in which they were admitted.
func (b *backlog) drain() (order []string) {
	for len(b.names) > 0 {
		b.current.End(0)
		var next []*call
		for c := range b.names {
			if !c.waits() {
				next = append(next, c)
			}
		}
		require.Len(b.t, next, 1)
		b.current = next[0].admitted(b.t)
		order = append(order, b.names[next[0]])
		delete(b.names, next[0])
	}
	return order
}

type remoteStore struct{ link Link }

func (s remoteStore) Link() Link { return s.link }

func TestWithoutALinkNothingWaits(t *testing.T) {
	l := Of("a local store")
	defer l.Pause(t.Context())()
	transfer, err := l.Up.Begin(t.Context(), Request{Bytes: limitMax, Divisible: true})
	require.NoError(t, err)
	transfer.Sent()
	transfer.Moved(mib)
	require.False(t, transfer.Queued(time.Hour))
	require.False(t, transfer.Crawls())
	transfer.End(mib)

	var followed int64
	l.Up.Follow(t.Context(), func(bytes int64) { followed = bytes })
	for _, bytes := range []int64{followed, l.Up.Bytes(), l.Up.PieceBytes(), l.Up.BytesIn(ms)} {
		require.EqualValues(t, limitMax, bytes)
	}
	require.False(t, l.Up.Divides(limitMax))
	require.Zero(t, l.Up.State())
	require.Zero(t, l.Up.NewFlow())
}

func TestNewLinkHasNoLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := Of(remoteStore{newLink()})
		for _, direction := range []*Limit{l.Up, l.Down} {
			for range 100 {
				begin(t, direction, 8*mib)
			}
			require.Equal(t, State{InFlight: 800 * mib}, direction.State())
		}
	})
}

func TestTransferWaitsUntilItFits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := limitedLink(3 * mib)
		first := begin(t, l.Up, 2*mib)
		second := begin(t, l.Up, mib)
		third := start(t.Context(), l.Up, Request{Bytes: 2 * mib})
		require.Equal(t, State{InFlight: 3 * mib, Waiting: 2 * mib}, l.Up.State())
		begin(t, l.Down, 8*mib)

		second.End(0)
		require.True(t, third.waits())
		time.Sleep(time.Second)
		first.End(0)
		third.admitted(t)
		require.Equal(t, State{InFlight: 2 * mib}, l.Up.State())
		require.Equal(t, 1.0, testutil.ToFloat64(l.Up.metrics.WaitSeconds))
	})
}

func TestSmallTransferPassesTheBacklog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBacklog(t)
		larger := start(t.Context(), b.up, Request{Bytes: SmallBytes + 1})
		small := begin(t, b.up, SmallBytes)
		require.True(t, larger.waits())
		b.current.End(0)
		larger.admitted(t)
		small.End(0)
	})
}

func TestFlowsTakeTurnsByBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBacklog(t)
		b.add(Request{Bytes: 2 * mib, Flow: b.up.NewFlow()}, "A1", "A2", "A3")
		b.add(Request{Bytes: mib, Flow: b.up.NewFlow()}, "b1", "b2", "b3", "b4")
		require.Equal(t, "b1 A1 b2 b3 A2 b4 A3", strings.Join(b.drain(), " "))
	})
}

func TestEachCallWithoutAFlowHasItsOwn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBacklog(t)
		b.add(Request{Bytes: mib, Flow: b.up.NewFlow()}, "r1", "r2", "r3")
		b.add(Request{Bytes: mib}, "x", "y")
		require.Equal(t, "r1 x y r2 r3", strings.Join(b.drain(), " "))
	})
}

func TestFlowKeepsItsOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBacklog(t)
		reader := b.up.NewFlow()
		b.add(Request{Bytes: 8 * mib, Flow: reader}, "large")
		b.add(Request{Bytes: mib, Flow: reader}, "small")
		require.Equal(t, []string{"large", "small"}, b.drain())
	})
}

func TestBackgroundGetsASixteenth(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBacklog(t)
		b.add(Request{Bytes: mib, Background: true}, slices.Repeat([]string{"b"}, 10)...)
		b.add(Request{Bytes: mib}, slices.Repeat([]string{"c"}, 70)...)
		order := strings.Join(b.drain(), "")
		require.Equal(t, 4, strings.Count(order[:64], "b"), order)
	})
}

func TestCancelledTransferMakesWay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(2 * mib).Up
		begin(t, up, mib)
		flow := up.NewFlow()
		ctx, cancel := context.WithCancelCause(t.Context())
		large := start(ctx, up, Request{Bytes: 2 * mib, Flow: flow})
		next := start(t.Context(), up, Request{Bytes: mib, Flow: flow})
		require.True(t, next.waits(), "it fits, but may not pass")

		cancel(errGone)
		require.False(t, large.waits())
		require.ErrorIs(t, large.err, errGone)
		next.admitted(t)
		require.Equal(t, State{InFlight: 2 * mib}, up.State())
	})
}

func TestChangedLimitReachesWaitersAndFollowers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(3 * mib).Up
		ctx, cancel := context.WithCancel(t.Context())
		var followed []int64
		up.Follow(ctx, func(bytes int64) { followed = append(followed, bytes) })
		begin(t, up, 3*mib)
		next := start(t.Context(), up, Request{Bytes: 3 * mib})
		require.True(t, next.waits())

		change(up, func(e *estimate) { e.limit = 6 * mib })
		next.admitted(t)
		require.EqualValues(t, mib, up.PieceBytes())
		require.EqualValues(t, 12*mib, up.BytesIn(2*targetInitial))
		require.EqualValues(t, 6*mib, testutil.ToFloat64(up.metrics.Limit))

		cancel()
		synctest.Wait()
		change(up, func(e *estimate) { e.limit = mib })
		require.Equal(t, []int64{3 * mib, 6 * mib}, followed)
	})
}

func TestWaitingTransferIsDividedOnceTheLinkIsMeasured(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := limitedLink(6 * mib).Up
		first := begin(t, up, 6*mib)
		divisible := start(t.Context(), up, Request{Bytes: 3 * mib, Divisible: true})
		whole := start(t.Context(), up, Request{Bytes: 3 * mib})
		require.False(t, up.Divides(3*mib))

		change(up, func(e *estimate) { e.probe = &probe{size: mib, deadline: time.Now().Add(time.Hour)} })
		require.False(t, up.Divides(2*mib))
		first.End(0)
		require.False(t, divisible.waits())
		require.ErrorIs(t, divisible.err, ErrDivide)
		whole.admitted(t)

		change(up, func(e *estimate) { e.probe = nil })
		require.True(t, up.Divides(3*mib))
		change(up, func(e *estimate) { e.control = newControl() })
		require.False(t, up.Divides(limitMax))
	})
}
