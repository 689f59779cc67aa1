package jobs

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// counted is a job that counts its rounds.
type counted struct{ begun, ended atomic.Int64 }

// start runs a job whose rounds take the given time, until the test ends.
func start(t *testing.T, s *Set, name Name, wait func(context.Context) error, takes time.Duration) *counted {
	c := &counted{}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(s.Add(t.Context(), Job{Name: name, Wait: wait, Round: func(context.Context) {
		c.begun.Add(1)
		time.Sleep(takes)
		c.ended.Add(1)
	}}))
	return c
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestJobsRunAtTheirPace(t *testing.T) {
	for _, s := range []*Set{nil, {}} {
		bubble.Test(t, func(t *testing.T) {
			paused := start(t, s, Scrub, After(4*time.Second), time.Second)
			ticked := start(t, s, Balance, Every(4*time.Second), time.Second)
			pass(21 * time.Second)
			require.EqualValues(t, 4, paused.ended.Load())
			require.EqualValues(t, 5, ticked.ended.Load())
		})
	}
}

func TestHoldWaitsForTheRoundAndStopsOnlyTheNamedJobs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &Set{}
		held := start(t, s, Scrub, After(time.Second), time.Minute)
		other := start(t, s, Balance, After(time.Second), 0)
		pass(2 * time.Second)

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorContains(t, s.Hold(short, Scrub), `"scrub"`)
		require.NoError(t, s.Hold(t.Context(), Scrub))
		require.EqualValues(t, 1, held.ended.Load())

		before := other.ended.Load()
		pass(time.Hour)
		require.EqualValues(t, 1, held.begun.Load())
		require.Greater(t, other.ended.Load(), before)

		s.Release(Scrub)
		synctest.Wait()
		require.EqualValues(t, 2, held.begun.Load(), "the round that was due")
	})
}

func TestStepRunsOneRoundOfEachJobWithTheName(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := Held()
		first := start(t, s, Checkpoint, After(time.Hour), time.Second)
		second := start(t, s, Checkpoint, After(time.Millisecond), 2*time.Second)
		other := start(t, s, Scrub, After(time.Millisecond), 0)
		began := time.Now()
		for round := range int64(3) { // the first comes before the goroutines have run
			require.NoError(t, s.Step(t.Context(), Checkpoint))
			require.Equal(t, round+1, first.ended.Load())
			require.Equal(t, round+1, second.ended.Load())
		}
		require.Equal(t, 6*time.Second, time.Since(began))

		pass(2 * time.Hour)
		require.EqualValues(t, 3, first.begun.Load())
		require.Zero(t, other.begun.Load())
		require.ErrorContains(t, s.Step(t.Context(), Balance), `no node runs the job "balance"`)
	})
}

func TestFailedWaitEndsTheJob(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &Set{}
		job := start(t, s, Confirmation, func(context.Context) error { return errors.New("superseded") }, 0)
		synctest.Wait()
		require.Error(t, s.Step(t.Context(), Confirmation))
		require.Zero(t, job.begun.Load())
	})
}

func TestStepReturnsIfItsNodeStops(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := Held()
		ctx, stop := context.WithCancel(t.Context())
		run := s.Add(ctx, Job{Name: Scrub, Wait: After(time.Second), Round: func(context.Context) { t.Error("a round after the stop") }})
		stop()
		time.AfterFunc(time.Second, run)
		require.NoError(t, s.Step(t.Context(), Scrub))
	})
}

func TestTry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &Set{}
		var ended atomic.Bool
		go s.Try(IdleCut, func() {
			time.Sleep(time.Minute)
			ended.Store(true)
		})
		synctest.Wait()
		require.NoError(t, s.Hold(t.Context()))
		require.True(t, ended.Load())
		s.Try(IdleCut, func() { t.Error("a held job has run") })
	})
}

// Whatever came before, nothing runs under a hold, and a step ends a round that began after its call.
func TestRandomCalls(t *testing.T) {
	for seed := range uint64(50) {
		bubble.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			some := func() time.Duration { return time.Duration(r.IntN(4)) * time.Second }
			s := &Set{}
			job := start(t, s, Collection, After(time.Second+some()), some())
			for range 50 {
				switch r.IntN(4) {
				case 0:
					time.Sleep(some())
				case 1:
					s.Release()
				case 2:
					begun := job.begun.Load()
					require.NoError(t, s.Step(t.Context(), Collection))
					require.Greater(t, job.ended.Load(), begun, "seed %d", seed)
				case 3:
					require.NoError(t, s.Hold(t.Context()))
					ended := job.ended.Load()
					pass(time.Minute)
					require.Equal(t, ended, job.begun.Load(), "seed %d", seed)
				}
			}
		})
	}
}
