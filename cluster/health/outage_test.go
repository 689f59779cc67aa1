package health_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestTracker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		unreachable, denied := errors.New("unreachable"), errors.New("denied")
		var createErr error
		var tracker health.Outage
		observeFor := func(d time.Duration, readErr error) {
			for range d / time.Second {
				tracker.Observe(time.Now(), readErr, createErr)
				time.Sleep(time.Second)
			}
		}
		requireOutage := func(age time.Duration, want error) {
			t.Helper()
			since, cause := tracker.Current(createErr)
			require.Equal(t, want, cause)
			if want != nil {
				require.Equal(t, age, time.Since(since))
			}
		}

		observeFor(9*time.Second, unreachable)
		requireOutage(0, nil)
		observeFor(time.Second, nil)
		observeFor(20*time.Second, unreachable)
		requireOutage(20*time.Second, unreachable)
		createErr = denied
		observeFor(5*time.Second, unreachable)
		requireOutage(25*time.Second, denied)
		observeFor(time.Second, nil)
		requireOutage(16*time.Second, denied)
		createErr = nil
		requireOutage(0, nil)
	})
}
