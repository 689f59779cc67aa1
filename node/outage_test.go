package node_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// blackout is a node in a bubble whose store is out for minutes, while it is offered
// all that it can take and more.
type blackout struct {
	testing.TB
	w      *testcluster.World
	p      *testcluster.Proc
	mem    underStore
	ledger *testcluster.Ledger
	load   context.CancelFunc
	ended  chan error
}

// blackoutSome entries are acknowledged before, and as many after.
const blackoutSome = 300

func newBlackout(t testing.TB) *blackout {
	b := &blackout{TB: t, mem: newStore(t), ledger: testcluster.NewLedger(seed(t), nil), ended: make(chan error, 1)}
	b.w = worldOn(t, b.mem)
	b.w.Options = blobstore.Options{RequestTimeout: 15 * time.Second, BackoffMin: 25 * time.Millisecond, BackoffMax: 2 * time.Second}
	b.p = start(t, b.w)
	ctx, cancel := context.WithCancel(t.Context())
	b.load = cancel
	load := testcluster.Load{
		Ledger: b.ledger, Logs: []string{"a", "b"}, Anonymous: 1, Named: 1, Follow: true, Flood: true,
		BytesMax: 64 << 10, InFlight: 1 << 14, Pause: 5 * time.Millisecond, Seed: b.ledger.Run,
	}
	go func() { b.ended <- load.Run(ctx, b.p.Client()) }()
	b.acked(blackoutSome)
	return b
}

func (b *blackout) count() int { return b.ledger.Entries(testcluster.Acknowledged) }

// acked waits until so many more entries are acknowledged.
func (b *blackout) acked(more int) {
	for want := b.count() + more; b.count() < want; time.Sleep(time.Millisecond) { // of the bubble
		select {
		case err := <-b.ended:
			b.Fatalf("the load has ended: %v", err)
		default:
		}
	}
}

// stop ends the load, once all that it tried is settled.
func (b *blackout) stop() {
	b.Helper()
	b.load()
	require.NoError(b, <-b.ended)
}

// TestOutageBlackHole: a store answers nothing for five minutes.
func TestOutageBlackHole(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := newBlackout(t)
		log := create(t, b.p, "asked")
		w, err := log.Writer(t.Context(), wpd.InFlight(1))
		require.NoError(t, err)
		_, err = w.Append(t.Context(), []byte("before"))
		require.NoError(t, err)

		hole := b.p.Faults.Add(blobtest.Fault{Hang: true})
		time.Sleep(time.Second)
		before := b.count()
		waits := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("waits")})
		for range 60 {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			_, err := w.Append(ctx, []byte("no room"))
			cancel()
			busy, _ := errors.AsType[*wpd.BusyError](err)
			require.ErrorIs(t, err, wpd.ErrUnavailable)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Positive(t, busy.RetryAfter)
			for e, err := range log.Read(t.Context(), wpd.Earliest) {
				require.NoError(t, err, "the cache has it")
				require.Equal(t, "before", string(e.Data))
			}
		}
		require.Equal(t, before, b.count(), "acknowledged, and nothing could become durable")
		require.Greater(t, hole.Hits(), 20)

		hole.Remove() // what hangs goes on hanging
		back := time.Now()
		b.acked(1)
		took := time.Since(back)
		require.LessOrEqual(t, took, 18*time.Second)
		b.acked(blackoutSome)
		_, err = waits.Wait(t.Context())
		require.NoError(t, err)
		require.NoError(t, w.Close())
		t.Logf("%d requests had no answer; it went on %v after the store was back", hole.Hits(), took)
		b.stop()
		check(t, b.w, b.p, b.ledger, b.ledger.Logs(), testcluster.Expect{AcknowledgedMin: 2 * blackoutSome})
	})
}

// TestOutageBucketMadeAgain: somebody deletes the bucket, and makes a new one of that
// name. What was in it is lost, and called so; whatever is acknowledged from then on
// is there.
func TestOutageBucketMadeAgain(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := newBlackout(t)
		gone := b.p.Faults.Add(blobtest.Fault{Before: errors.New("no such bucket")})
		time.Sleep(time.Minute)
		for _, key := range b.mem.Keys("") {
			b.mem.Lose(key)
		}
		lost := make(map[string][]testcluster.Range)
		for _, name := range b.ledger.Logs() {
			tail, err := create(t, b.p, name).Tail(t.Context())
			require.NoError(t, err)
			lost[name] = []testcluster.Range{{From: 1, To: tail}}
		}
		require.Positive(t, gone.Hits())
		gone.Remove()
		b.acked(blackoutSome)
		b.stop()
		r := testcluster.Check(b.ledger, readBack(t, b.p, b.ledger, b.ledger.Logs()...), testcluster.Expect{Lost: lost, AcknowledgedMin: blackoutSome})
		require.NoError(t, r.Err())
		stop(t, b.p)
	})
}

// TestStartWhileThrottled: a node is killed, and starts while the store refuses every
// request of a kind, key and offset five times before it serves one.
func TestStartWhileThrottled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBlackout(t)
		b.stop()
		crash(t, b.w, b.p)

		// Each range counts alone. A create that finds its own object reads both ends of it, and
		// one count for the key would never let two reads in a row through.
		p, asked := b.w.Proc(), make(map[[3]any]int)
		refusals := p.Faults.Add(blobtest.Fault{
			Before: &blobstore.ThrottledError{Err: errors.New("slow down")},
			Match: func(op blobtest.Op) bool {
				request := [3]any{op.Kind, op.Key, op.Offset}
				asked[request]++
				return asked[request]%6 != 0
			},
		})
		require.NoError(t, p.Open(t.Context()))
		require.Greater(t, refusals.Hits(), 50)
		refusals.Remove()
		check(t, b.w, p, b.ledger, b.ledger.Logs(), testcluster.Expect{AcknowledgedMin: blackoutSome})
	})
}
