package clienttest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

type handler = func(context.Context, wpd.Job) error

// jobRecord notes what handlers have done.
type jobRecord struct {
	mu   sync.Mutex
	data map[string][]string // by log
}

func (r *jobRecord) note(_ context.Context, job wpd.Job) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.data == nil {
		r.data = map[string][]string{}
	}
	r.data[job.Log] = append(r.data[job.Log], string(job.Data))
	return nil
}

func (r *jobRecord) count() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, data := range r.data {
		n += len(data)
	}
	return n
}

// startWorker runs a worker until stop is called, which expects it to end without an error.
func startWorker(t *testing.T, s *wpd.Subscription, o wpd.WorkOptions, handle handler) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, s.Work(ctx, o, handle)) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

var untilIdle = wpd.WorkOptions{UntilIdle: true}

func (a accounts) subscription() *wpd.Subscription {
	return a.client.Subscription("s", wpd.OfPrefix("a/"))
}

func TestWorkersDoEachEntryOnceInOrder(t *testing.T) {
	withBothClients(t, func(t *testing.T, c *testcluster.Cluster, a accounts) {
		a.add("a/1", "a/2", "a/1")
		var done jobRecord
		require.NoError(t, a.subscription().Work(a.ctx, untilIdle, done.note))
		require.Equal(t, a.stored, done.data)

		for range 3 {
			startWorker(t, a.subscription(), wpd.WorkOptions{Concurrency: 2}, done.note)
		}
		for i := range 40 {
			a.add(fmt.Sprint("a/", i%5))
		}
		c.Await("all entries are done", func() bool { return done.count() >= 43 })
		time.Sleep(2 * time.Minute) // an unanswered delivery would come again
		require.Equal(t, a.stored, done.data)
	})
}

func TestWorkExtendsItsLeaseThroughAShutdown(t *testing.T) {
	withBothClients(t, func(t *testing.T, _ *testcluster.Cluster, a accounts) {
		a.add("a/1", "a/1")
		var done jobRecord
		began := make(chan struct{})
		stop := startWorker(t, a.subscription(), wpd.WorkOptions{Lease: time.Second}, func(ctx context.Context, job wpd.Job) error {
			close(began)
			time.Sleep(20 * time.Second)
			return errors.Join(ctx.Err(), done.note(ctx, job))
		})
		<-began
		startWorker(t, a.subscription(), wpd.WorkOptions{}, func(ctx context.Context, job wpd.Job) error {
			assert.Equal(t, 1, job.Attempt)
			return done.note(ctx, job)
		})
		stop()
		time.Sleep(time.Second)
		require.Equal(t, 2, done.count())
		require.Equal(t, a.stored, done.data)
	})
}

func TestStuckEntryIsShownSkippedAndReset(t *testing.T) {
	withBothClients(t, func(t *testing.T, _ *testcluster.Cluster, a accounts) {
		a.add("a/1", "a/1", "a/1", "a/2")
		s := a.subscription()
		var done jobRecord
		handle := func(ctx context.Context, job wpd.Job) error {
			switch {
			case job.LSN != 2:
				return done.note(ctx, job)
			case job.Attempt == 1:
				panic("boom")
			}
			return wpd.RetryAfter(time.Hour, errors.New("not \xffyet"))
		}
		stop := startWorker(t, s, wpd.WorkOptions{}, handle)
		time.Sleep(time.Minute)
		stop()
		require.Equal(t, map[string][]string{"a/1": {"a/1@1"}, "a/2": {"a/2@1"}}, done.data)
		info, err := s.Info(a.ctx)
		require.NoError(t, err)
		require.Len(t, info.StuckEntries, 1)
		stuck := info.StuckEntries[0]
		require.EqualValues(t, 2, stuck.Attempts)
		require.Equal(t, "not yet", stuck.Error)
		require.WithinDuration(t, time.Now().Add(time.Hour), stuck.RetryAt, time.Minute)

		require.NoError(t, s.Skip(a.ctx, stuck.LogID, stuck.LSN))
		require.NoError(t, s.Work(a.ctx, untilIdle, handle))
		require.Equal(t, []string{"a/1@1", "a/1@3"}, done.data["a/1"])

		_, err = s.Reset(a.ctx, wpd.ResetOptions{Start: "earliest"})
		require.NoError(t, err)
		var again jobRecord
		require.NoError(t, s.Work(a.ctx, untilIdle, again.note))
		require.Equal(t, a.stored, again.data)
	})
}

func TestWorkEnds(t *testing.T) {
	withBothClients(t, func(t *testing.T, c *testcluster.Cluster, a accounts) {
		a.add("a/1")
		var done jobRecord
		work := func(s *wpd.Subscription, end func() error) error {
			ended := make(chan error)
			go func() { ended <- s.Work(a.ctx, wpd.WorkOptions{}, done.note) }()
			time.Sleep(5 * time.Second)
			require.NoError(t, end())
			began := time.Now()
			err := <-ended
			require.Less(t, time.Since(began), 2*time.Second)
			return err
		}
		s := a.subscription()
		require.ErrorIs(t, work(s, func() error { return s.Delete(a.ctx) }), wpd.ErrNotFound)
		_, err := s.Info(a.ctx)
		require.ErrorIs(t, err, wpd.ErrNotFound, "the worker has not created it again")

		ofLog := a.client.Subscription("s", wpd.OfLog("a/1"))
		require.NoError(t, work(ofLog, func() error { return a.client.CloseLog(a.ctx, "a/1") }))
		require.ErrorIs(t, ofLog.Work(a.ctx, wpd.WorkOptions{Order: wpd.OrderNone}, done.note), wpd.ErrInvalid)

		if a.client != c.Client() {
			require.ErrorIs(t, work(s, c.Node(0).Stop), wpd.ErrClosed)
			return
		}
		other := c.Dial("other")
		require.ErrorIs(t, work(other.Subscription("s", wpd.OfPrefix("a/")), other.Close), wpd.ErrClosed)
	})
}

func TestWorkRefusesBadOptions(t *testing.T) {
	withBothClients(t, func(t *testing.T, _ *testcluster.Cluster, a accounts) {
		var done jobRecord
		for _, o := range []wpd.WorkOptions{
			{Concurrency: -1}, {Order: -1}, {Order: 4}, {MaxAttempts: -1}, {MaxAttempts: 1}, {DeadLetters: "dead"},
			{MaxAttempts: 1, DeadLetters: "a/dead"}, {Lease: -1}, {Lease: 13 * time.Hour}, {Start: "soon"}, {Start: "\xff"},
		} {
			require.ErrorIs(t, a.subscription().Work(a.ctx, o, done.note), wpd.ErrInvalid, "%+v", o)
		}
		require.ErrorIs(t, a.subscription().Work(a.ctx, untilIdle, nil), wpd.ErrInvalid)
		require.ErrorIs(t, a.client.Subscription("", wpd.OfPrefix("a/")).Work(a.ctx, untilIdle, done.note), wpd.ErrInvalid)
		require.ErrorIs(t, a.client.Subscription("s", wpd.Source{}).Work(a.ctx, untilIdle, done.note), wpd.ErrInvalid)
		for info, err := range a.client.Subscriptions(a.ctx, "") {
			require.Fail(t, "a refused call has created a subscription", "%v %v", info, err)
		}
	})
}

// Two of the three nodes forward the calls.
func TestLargeEntriesReachWorkersAtEveryNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3)
		log, err := c.Client().Create(ctx, "large", wpd.LogConfig{EntryBytesMax: 8 << 20})
		require.NoError(t, err)
		w, err := log.Writer(ctx)
		require.NoError(t, err)
		_, err = w.Append(ctx, make([]byte, 8<<20))
		require.NoError(t, err)
		_, err = w.AppendValue(ctx, strings.NewReader(strings.Repeat("v", 9<<20)), nil)
		require.NoError(t, errors.Join(err, w.Close()))
		for i := range 3 {
			_, err := c.Client().Subscription("s", wpd.OfLog("large")).Reset(ctx, wpd.ResetOptions{Start: "earliest", Order: wpd.OrderByLog})
			require.NoError(t, err)
			var sizes []int64
			err = c.Dial("app", i).Subscription("s", wpd.OfLog("large")).Work(ctx, untilIdle, func(ctx context.Context, job wpd.Job) error {
				if _, large := job.LargeValue(); !large {
					sizes = append(sizes, int64(len(job.Data)))
					return nil
				}
				value, err := log.OpenValue(ctx, job.LSN)
				if err != nil {
					return err
				}
				size, err := io.Copy(io.Discard, value)
				sizes = append(sizes, size)
				return errors.Join(err, value.Close())
			})
			require.NoError(t, err)
			require.Equal(t, []int64{8 << 20, 9 << 20}, sizes)
		}
	})
}

func TestWorkersOutliveEachNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		a := newAccounts(t, c.Client())
		var done jobRecord
		for i := range 3 {
			s := c.Dial("app", i).Subscription("s", wpd.OfPrefix("a/"))
			startWorker(t, s, wpd.WorkOptions{Concurrency: 2}, func(ctx context.Context, job wpd.Job) error {
				time.Sleep(300 * time.Millisecond)
				return done.note(ctx, job)
			})
		}
		for _, end := range []func(...int){c.Kill, c.Stop} {
			for i := range 3 {
				a.add("a/1", "a/2", "a/3", "a/1", "a/2", "a/3")
				end(i)
				time.Sleep(10 * time.Second)
				c.Start(i)
				c.AwaitReady()
			}
		}
		time.Sleep(time.Minute)
		done.mu.Lock()
		defer done.mu.Unlock()
		for log, want := range a.stored {
			require.Equal(t, want, slices.Compact(done.data[log]), "an entry may repeat only before the next of its log")
		}
	})
}
