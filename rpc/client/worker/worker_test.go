package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

const subscriptionID = 7

// fake is a service that delivers each entry once, and records the calls. A receipt is the first LSN of its delivery.
type fake struct {
	supply chan api.Pulled // responses that take the place of the backlog

	mu        sync.Mutex
	next      fragment.LSN
	backlog   int
	pulls     []api.PullRequest
	answers   []api.Answer
	calls     int // of Answer
	late      bool
	pullErr   error
	answerErr error
}

const answerTakes = 100 * time.Millisecond

func (f *fake) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func delivery(from fragment.LSN, entries int) api.Delivery {
	d := api.Delivery{Receipt: fmt.Sprint(from), Log: "a", Attempt: 1}
	for i := range entries {
		d.Entries = append(d.Entries, api.Match{LSN: from + fragment.LSN(i)})
	}
	return d
}

func (f *fake) Pull(ctx context.Context, r api.PullRequest) (pulled api.Pulled, err error) {
	time.Sleep(time.Millisecond)
	f.set(func() {
		f.pulls = append(f.pulls, r)
		err = f.pullErr
		for left := min(r.Entries, f.backlog); left > 0 && err == nil; {
			n := min(left, r.Run)
			pulled.Deliveries = append(pulled.Deliveries, delivery(f.next, n))
			f.next += fragment.LSN(n)
			f.backlog -= n
			left -= n
		}
	})
	if err == nil && len(pulled.Deliveries) == 0 {
		select {
		case pulled = <-f.supply:
		case <-time.After(r.Wait):
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	pulled.ID = subscriptionID
	return pulled, err
}

func (f *fake) Answer(_ context.Context, ref api.SubscriptionRef, answers []api.Answer) (late []int, err error) {
	if ref.ID != subscriptionID || len(answers) > api.AnswersMax {
		return nil, api.ErrInvalid
	}
	time.Sleep(answerTakes)
	f.set(func() {
		if err = f.answerErr; err != nil {
			return
		}
		f.calls++
		f.answers = append(f.answers, answers...)
		for i := range answers {
			if f.late {
				late = append(late, i)
			}
		}
	})
	return late, err
}

// answered returns the answers with an outcome.
func (f *fake) answered(o api.Outcome) (all []api.Answer) {
	f.set(func() {
		all = slices.DeleteFunc(slices.Clone(f.answers), func(a api.Answer) bool { return a.Outcome != o })
	})
	return all
}

// world is a running worker.
type world struct {
	*fake
	shutDown context.CancelFunc
	ended    chan error
	log      bytes.Buffer // may be read once the worker has ended
}

func start(t *testing.T, backlog int, c Config, handle func(context.Context, fragment.LSN) error) *world {
	w := &world{fake: &fake{supply: make(chan api.Pulled), next: 1, backlog: backlog}, ended: make(chan error, 1)}
	c.Service = w.fake
	c.Concurrency = max(c.Concurrency, 1)
	c.Lease = api.DefaultLease
	c.Logger = slog.New(slog.NewTextHandler(&w.log, nil))
	c.Handle = func(ctx context.Context, _ *api.Delivery, m api.Match) error { return handle(ctx, m.LSN) }
	ctx, cancel := context.WithCancel(t.Context())
	w.shutDown = cancel
	go func() { w.ended <- Run(ctx, c) }()
	return w
}

func (w *world) deliver(deliveries ...api.Delivery) { w.supply <- api.Pulled{Deliveries: deliveries} }

func (w *world) stop() error {
	w.shutDown()
	return <-w.ended
}

func taking(d time.Duration) func(context.Context, fragment.LSN) error {
	return func(context.Context, fragment.LSN) error {
		time.Sleep(d)
		return nil
	}
}

func TestSlowHandlersFetchNothingAhead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		definition := api.SubscriptionConfig{Order: api.OrderNone}
		began := time.Now()
		w := start(t, 30, Config{Concurrency: 3, Definition: definition, Start: "tail", UntilIdle: true}, taking(time.Second))
		require.NoError(t, <-w.ended)
		require.InDelta(t, 10, time.Since(began).Seconds(), 0.5)
		require.Len(t, w.answered(api.OutcomeDone), 30)
		require.Equal(t, api.PullRequest{Config: definition, Start: "tail", Entries: 3, Run: 1, Lease: api.DefaultLease}, w.pulls[0])
		for _, r := range w.pulls[1:] {
			require.LessOrEqual(t, r.Entries, 3)
			require.Equal(t, api.PullRequest{Ref: api.SubscriptionRef{ID: subscriptionID}, Entries: r.Entries, Run: 1, Lease: api.DefaultLease}, r)
		}
	})
}

func TestFastHandlersAreBatched(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const entries = 100_000
		var handled atomic.Int64
		w := start(t, entries, Config{Concurrency: 4, UntilIdle: true}, func(context.Context, fragment.LSN) error {
			handled.Add(1)
			return nil
		})
		require.NoError(t, <-w.ended)
		require.EqualValues(t, entries, handled.Load())
		require.Less(t, len(w.pulls), 40)
		require.Less(t, w.calls, 10)
	})
}

func TestHandlersDoNotWaitForAnswers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		w := start(t, 2000, Config{Concurrency: 2, UntilIdle: true}, taking(10*time.Millisecond))
		require.NoError(t, <-w.ended)
		require.InDelta(t, 10, time.Since(began).Seconds(), 0.5)
		for _, r := range w.pulls {
			require.LessOrEqual(t, r.Run, 20)
		}
		require.Empty(t, w.answered(api.OutcomeRelease))
	})
}

func TestEntriesBehindASlowHandlerAreReleased(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := start(t, 0, Config{}, taking(5*time.Second))
		w.deliver(delivery(1, 3), delivery(4, 3))
		time.Sleep(staleAfter + 2*checkEvery + answerTakes)
		require.Equal(t, []api.Answer{{Receipt: "4", Outcome: api.OutcomeRelease}}, w.answered(api.OutcomeRelease))
		time.Sleep(5 * time.Second)
		require.NoError(t, w.stop())
		require.Equal(t, []api.Answer{{Receipt: "1", Outcome: api.OutcomeRelease, Next: 2}}, w.answers[1:])
	})
}

func TestFailureEndsItsRun(t *testing.T) {
	failure := errors.New("no")
	for name, c := range map[string]struct {
		fail  func() error
		text  string
		delay time.Duration
	}{
		"error":         {func() error { return failure }, "no", 0},
		"delay":         {func() error { return fmt.Errorf("a: %w", &RetryError{time.Hour, failure}) }, "a: no", time.Hour},
		"no delay":      {func() error { return &RetryError{0, failure} }, "no", time.Microsecond},
		"endless delay": {func() error { return &RetryError{1 << 62, failure} }, "no", api.RetryDelayMax},
		"only a delay":  {func() error { return &RetryError{Delay: time.Second} }, "the handler asked for a retry after 1s", time.Second},
		"panic":         {func() error { panic("boom") }, "panic: boom", 0},
		"Goexit":        {func() error { runtime.Goexit(); return nil }, "the handler has ended its goroutine", 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var handled []fragment.LSN
				w := start(t, 0, Config{}, func(_ context.Context, lsn fragment.LSN) error {
					handled = append(handled, lsn)
					if lsn == 2 {
						return c.fail()
					}
					return nil
				})
				w.deliver(delivery(1, 3), delivery(4, 1))
				synctest.Wait()
				require.NoError(t, w.stop())
				require.Equal(t, []fragment.LSN{1, 2, 4}, handled)
				require.ElementsMatch(t, []api.Answer{
					{Receipt: "1", Outcome: api.OutcomeRetry, Next: 2, Error: c.text, Delay: c.delay}, {Receipt: "4", Outcome: api.OutcomeDone},
				}, w.answers)
				require.Equal(t, name == "panic", strings.Contains(w.log.String(), "worker_test.go"), "a panic is logged with its stack")
			})
		})
	}
}

func TestShutdownFinishesRunningHandlers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := start(t, 0, Config{}, func(ctx context.Context, lsn fragment.LSN) error {
			if lsn == 2 {
				time.Sleep(35 * time.Second)
			}
			return ctx.Err()
		})
		w.deliver(delivery(1, 3), delivery(4, 2))
		synctest.Wait()
		require.NoError(t, w.stop())
		working := api.Answer{Receipt: "1", Outcome: api.OutcomeWorking, Next: 2}
		require.Equal(t, []api.Answer{
			{Receipt: "4", Outcome: api.OutcomeRelease}, working, working, working, {Receipt: "1", Outcome: api.OutcomeRelease, Next: 3},
		}, w.answers)
	})
}

func TestHandlerThatGivesUpAtAShutdownCostsNoAttempt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := start(t, 0, Config{Concurrency: 3}, func(_ context.Context, lsn fragment.LSN) error {
			time.Sleep(time.Duration(lsn) * time.Second)
			if lsn == 3 {
				return errors.New("no")
			}
			return fmt.Errorf("call: %w", context.Canceled)
		})
		w.deliver(delivery(1, 1), delivery(2, 1), delivery(3, 1))
		time.Sleep(1500 * time.Millisecond)
		require.NoError(t, w.stop())
		require.Equal(t, []api.Answer{{Receipt: "2", Outcome: api.OutcomeRelease, Next: 2}}, w.answered(api.OutcomeRelease))
		require.Len(t, w.answered(api.OutcomeRetry), 2)
	})
}

func TestShutdownReleasesAnArrivingResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := start(t, 0, Config{}, func(context.Context, fragment.LSN) error { return errors.New("it must not begin") })
		time.Sleep(time.Minute)
		w.shutDown()
		time.Sleep(longGrace / 2)
		w.deliver(delivery(1, 1))
		require.NoError(t, <-w.ended)
		require.Equal(t, []api.Answer{{Receipt: "1", Outcome: api.OutcomeRelease}}, w.answers)
	})
}

func TestIdleWorkerPollsRarelyAndStopsAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := start(t, 0, Config{}, taking(0))
		time.Sleep(5 * longWait)
		began := time.Now()
		require.NoError(t, w.stop())
		require.Equal(t, longGrace, time.Since(began))
		require.Len(t, w.pulls, 6)
	})
}

func TestLostLeaseCancelsItsHandler(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		causes := make(chan error, 2)
		w := start(t, 0, Config{}, func(ctx context.Context, _ fragment.LSN) error {
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return nil
		})
		w.set(func() { w.late = true })
		w.deliver(delivery(1, 2))
		require.Equal(t, errLeaseLost, <-causes)
		require.NoError(t, w.stop())
		require.Empty(t, causes)
		require.Equal(t, []api.Answer{{Receipt: "1", Outcome: api.OutcomeWorking, Next: 1}}, w.answers)
	})
}

func TestLateExtensionSparesTheNextDelivery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := start(t, 0, Config{Concurrency: 2}, func(ctx context.Context, lsn fragment.LSN) error {
			time.Sleep(api.DefaultLease/3 + answerTakes/2) // the first extension is in flight then
			return ctx.Err()
		})
		w.set(func() { w.late = true })
		w.deliver(delivery(1, 1))
		time.Sleep(api.DefaultLease/3 - staleAfter/2)
		w.deliver(delivery(2, 1), delivery(3, 1))
		time.Sleep(staleAfter)
		w.set(func() { w.late = false })
		require.NoError(t, w.stop())
		require.Len(t, w.answered(api.OutcomeDone), 3)
	})
}

func TestOutageIsWaitedOut(t *testing.T) {
	for _, outage := range []error{api.ErrUnavailable, api.ErrUncertain, &api.BusyError{What: "calls"}} {
		bubble.Test(t, func(t *testing.T) {
			w := start(t, 0, Config{}, taking(time.Second))
			w.deliver(delivery(1, 1))
			w.set(func() { w.pullErr, w.answerErr = outage, outage })
			time.Sleep(5 * time.Minute)
			w.set(func() { w.pullErr, w.answerErr, w.backlog, w.next = nil, nil, 1, 2 })
			time.Sleep(retryPauseMax + 2*time.Second)
			require.Len(t, w.answered(api.OutcomeDone), 2)
			require.NoError(t, w.stop())
			require.Contains(t, w.log.String(), "the subscription is unavailable")
		})
	}
}

func TestUnconfirmedAnswersAreBoundedAndReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var handled atomic.Int64
		w := start(t, 0, Config{Concurrency: 1000}, func(context.Context, fragment.LSN) error {
			handled.Add(1)
			time.Sleep(horizon)
			return nil
		})
		w.set(func() { w.answerErr, w.backlog = api.ErrUnavailable, 1_000_000 })
		time.Sleep(time.Minute)
		require.InDelta(t, unconfirmedMax, handled.Load(), 1000)
		began := time.Now()
		require.ErrorIs(t, w.stop(), api.ErrUncertain)
		require.InDelta(t, answerWait, time.Since(began), float64(time.Second))
	})
}

func TestRefusalEndsTheWorker(t *testing.T) {
	for _, refusal := range []error{api.ErrInvalid, api.ErrNotFound, api.ErrNotAllowed, api.ErrClosed} {
		bubble.Test(t, func(t *testing.T) {
			w := start(t, 0, Config{}, taking(0))
			w.set(func() { w.pullErr = refusal })
			require.Equal(t, refusal, <-w.ended)

			w = start(t, 0, Config{}, func(ctx context.Context, _ fragment.LSN) error {
				<-ctx.Done()
				assert.Equal(t, refusal, context.Cause(ctx))
				return ctx.Err()
			})
			w.set(func() { w.answerErr = refusal })
			w.deliver(delivery(1, 1))
			require.Equal(t, refusal, <-w.ended)
		})
	}
}

func TestWaitingIsLoggedOnceAndFinishedEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := start(t, 0, Config{}, taking(0))
		for _, waiting := range []string{"for k1", "for k1", "for k2", ""} {
			w.supply <- api.Pulled{Waiting: waiting}
		}
		w.supply <- api.Pulled{Finished: true}
		require.NoError(t, <-w.ended)
		require.Equal(t, 2, strings.Count(w.log.String(), "the subscription waits"))
	})
}
