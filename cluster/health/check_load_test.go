package health

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// loadedSensors has a busy link, on which a write takes 2 s, and another time while the traffic is paused.
type loadedSensors struct {
	fakeSensors
	unloaded time.Duration
	pauses   int
	paused   bool
}

func newLoadedSensors(unloaded time.Duration) *loadedSensors {
	return &loadedSensors{fakeSensors: fakeSensors{takes: 2 * time.Second, rates: Traffic{Moved: 1e6}}, unloaded: unloaded}
}

func (s *loadedSensors) PauseTraffic(context.Context) func() {
	takes, rates := s.takes, s.rates
	s.takes, s.rates, s.paused = s.unloaded, Traffic{}, true
	s.pauses++
	return func() { s.takes, s.rates, s.paused = takes, rates, false }
}

// faultsIn makes checks in a row for a time, and counts those that fail.
func faultsIn(k *Checker, s Sensors, span time.Duration) (faults int) {
	for began := time.Now(); time.Since(began) < span; time.Sleep(time.Second) {
		if k.Run(context.Background(), s, defaults, time.Second).Fault != 0 {
			faults++
		}
	}
	return faults
}

func TestFullLinkStaysAnExcuse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var k Checker
		s := newLoadedSensors(40 * time.Millisecond)
		require.Zero(t, faultsIn(&k, s, 10*time.Second))
		require.Zero(t, s.pauses)
		require.Zero(t, faultsIn(&k, s, time.Minute))
		require.InDelta(t, 4, s.pauses, 1)
		require.False(t, s.paused)
	})
}

// A whole upload can be in the link's queue, and nothing moves while the check waits behind it.
func TestBytesJustSentExcuseAShortWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fault := func(justSent int64, takes time.Duration) Cause {
			return Run(t.Context(), &fakeSensors{takes: takes, rates: Traffic{JustSent: justSent}}, defaults, time.Second).Fault
		}
		require.Equal(t, Bucket, fault(0, 1500*time.Millisecond))
		require.Zero(t, fault(2e6, 1500*time.Millisecond))
		require.Equal(t, Bucket, fault(100e6, 3*time.Second))
	})
}

func TestSlowRouteLosesItsExcuse(t *testing.T) {
	for name, end := range map[string]func(k *Checker, s *loadedSensors){
		"a fast check": func(k *Checker, s *loadedSensors) {
			s.takes = 40 * time.Millisecond
			require.Zero(t, faultsIn(k, s, time.Second))
			s.takes = 2 * time.Second
		},
		"a time without checks": func(*Checker, *loadedSensors) { time.Sleep(3 * time.Minute) },
	} {
		bubble.Test(t, func(t *testing.T) {
			var k Checker
			s := newLoadedSensors(2 * time.Second)
			require.Zero(t, faultsIn(&k, s, 10*time.Second))
			require.Positive(t, faultsIn(&k, s, 5*time.Second))
			require.Equal(t, 30, faultsIn(&k, s, time.Minute), "all checks fail")
			require.Equal(t, 1, s.pauses)
			require.Zero(t, k.Run(t.Context(), s, defaults, defaults.BucketLimitMax()).Fault, "the store is slow for all")
			end(&k, s)
			require.Zero(t, faultsIn(&k, s, 10*time.Second), "after %s", name)
		})
	}
}
