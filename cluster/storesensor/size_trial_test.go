package storesensor

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const largeBytes = 1_000_000

func isLarge(op blobtest.Op) bool { return blobstore.Size(op.Parts) >= largeBytes }

// withLargeCreate runs a test beside one large create, which abandon cancels.
func withLargeCreate(t *testing.T, raw blobstore.Raw, test func(s *SizeTrial, abandon func())) {
	w := Watch(blobstore.New(raw, blobstore.Options{}))
	trial := NewTrial(w.Bucket, "a", 1, slog.New(slog.DiscardHandler))
	defer trial.Close(t.Context())
	var creating sync.WaitGroup
	defer creating.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	creating.Go(func() {
		_ = w.Create(ctx, "fragment", make([]byte, largeBytes)) // the tests look at the checks
	})
	test(NewSizeTrial(trial, w), cancel)
}

// failsWithin makes the writes of checks, and reports whether one has found that large uploads fail.
func failsWithin(t *testing.T, s *SizeTrial, span time.Duration) bool {
	for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(2 * time.Second) {
		if errors.Is(s.Write(t.Context()), health.ErrLargeUploads) {
			return true
		}
	}
	return false
}

func TestLargeUploadsFailTheChecksUntilOneSucceeds(t *testing.T) {
	for name, c := range map[string]struct {
		fault  blobtest.Fault
		within time.Duration
	}{
		"refused": {blobtest.Fault{Match: isLarge, Before: blobtest.ErrFault}, 20 * time.Second},
		"hang":    {blobtest.Fault{Match: isLarge, Hang: true}, 46 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem := blobtest.NewMem()
				faults := blobtest.NewFaults(mem)
				rule := faults.Add(c.fault)
				withLargeCreate(t, faults, func(s *SizeTrial, abandon func()) {
					require.True(t, failsWithin(t, s, c.within))
					abandon()
					time.Sleep(time.Hour)
					require.ErrorIs(t, s.Write(t.Context()), health.ErrLargeUploads)
					require.Less(t, rule.Hits(), 150, "the writes become rarer")

					rule.Remove()
					time.Sleep(2 * time.Minute)
					require.NoError(t, s.Write(t.Context()))
				})
				require.Empty(t, mem.Keys(""))
			})
		})
	}
}

func TestOtherDelaysOfALargeCreateAreNoFault(t *testing.T) {
	isFragment := func(op blobtest.Op) bool { return !strings.HasPrefix(op.Key, keyPrefix) }
	for name, fault := range map[string]blobtest.Fault{
		"slow store":     {Match: isLarge, Delay: 25 * time.Second},
		"throttling":     {Match: isLarge, Before: &blobstore.ThrottledError{Err: blobtest.ErrFault}},
		"full disk":      {Match: isLarge, Before: syscall.ENOSPC},
		"a few failures": {Match: isLarge, Before: blobtest.ErrFault, Count: 5},
		"outage":         {Before: blobtest.ErrFault, Count: 100},
		"a denied key":   {Match: isFragment, Before: syscall.EACCES},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				faults := blobtest.NewFaults(blobtest.NewMem())
				rule := faults.Add(fault)
				withLargeCreate(t, faults, func(s *SizeTrial, _ func()) {
					require.False(t, failsWithin(t, s, 2*time.Minute))
					require.Positive(t, rule.Hits())
				})
			})
		})
	}
}

func TestNoEarlyTrialWhileLargeCreatesSucceed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		faults := blobtest.NewFaults(cloudmodel.NewLink(blobtest.NewMem(), cloudmodel.LinkShape{Up: 100_000, Queue: time.Second}, 1))
		tried := faults.Add(blobtest.Fault{Prefix: keyPrefix, Match: isLarge})
		withLargeCreate(t, faults, func(s *SizeTrial, _ func()) {
			var longest time.Duration
			for _, key := range []string{"a", "b", "c", "d"} {
				require.NoError(t, s.bucket.Create(t.Context(), key, make([]byte, health.TrialBytes+1)))
				require.NoError(t, s.Write(t.Context()))
				longest = max(longest, s.bucket.Delay())
			}
			require.Greater(t, longest, health.OutageAfter+2*sizePause)
			require.Zero(t, tried.Hits())
		})
	})
}

// The buffers take a whole upload at once, so it shows no progress while it crosses the link.
func TestSilenceBehindLargeBuffersIsNoFault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const perByte = 50 * time.Microsecond
		isSmall := func(op blobtest.Op) bool { return blobstore.Size(op.Parts) == health.TrialBytes }
		faults := blobtest.NewFaults(blobtest.NewMem())
		tried := faults.Add(blobtest.Fault{Prefix: keyPrefix, Match: isLarge, Delay: largeBytes * perByte})
		faults.Add(blobtest.Fault{Prefix: "fragment", Match: isLarge, Delay: largeBytes * perByte})
		faults.Add(blobtest.Fault{Match: isSmall, Delay: health.TrialBytes * perByte})
		withLargeCreate(t, faults, func(s *SizeTrial, _ func()) {
			require.False(t, failsWithin(t, s, 5*time.Minute))
			require.Positive(t, tried.Hits())
		})
	})
}

func TestLargeCreateOnASlowLinkIsNoFault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		shape := cloudmodel.LinkShape{Up: 20_000, Queue: time.Second}
		faults := blobtest.NewFaults(cloudmodel.NewLink(blobtest.NewMem(), shape, 1))
		tried := faults.Add(blobtest.Fault{Prefix: keyPrefix, Match: isLarge})
		withLargeCreate(t, faults, func(s *SizeTrial, _ func()) {
			require.False(t, failsWithin(t, s, 5*time.Minute))
			require.Positive(t, tried.Hits())
		})
	})
}
