package storesensor

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// sizeFailures is how many large writes in a row must fail, unless one hangs.
	sizeFailures = 3
	// slowMargin is how many times longer than expected a write must take to count as hung. The load of a link varies.
	slowMargin = 2
	// sizePause is the least time between two large writes.
	sizePause = time.Second
	// sizeRetestAfter separates the tests for a create that is stuck for another reason than its size.
	sizeRetestAfter = 30 * time.Second
)

// SizeTrial finds a route that carries the writes of a check but not the node's larger ones, such as a proxy that
// limits the size of a request. When such a create is stuck, it writes objects of that size in the background.
// Only failures count, and not the time that a write takes, so a slow store or a full link passes.
// Safe for concurrent use.
type SizeTrial struct {
	trial   *Trial
	bucket  *Watched
	running atomic.Bool
	fails   atomic.Bool
}

// NewSizeTrial makes no request. Its work ends when trial is closed.
func NewSizeTrial(trial *Trial, bucket *Watched) *SizeTrial {
	return &SizeTrial{trial: trial, bucket: bucket}
}

// Write is [Trial.Write], but returns [health.ErrLargeUploads] while large writes fail.
func (s *SizeTrial) Write(ctx context.Context) error {
	if s.fails.Load() {
		return health.ErrLargeUploads
	}
	if err := s.trial.Write(ctx); err != nil {
		return err
	}
	if stuck := s.bucket.stuckCreate(); stuck != nil && s.running.CompareAndSwap(false, true) {
		go s.run(stuck)
	}
	return nil
}

func (s *SizeTrial) run(stuck *largeCreate) {
	defer s.running.Store(false)
	ctx, cancel := context.WithCancel(s.trial.life)
	defer cancel()
	defer context.AfterFunc(stuck.running, cancel)()
	// After an outage of the store, the create's next attempt succeeds, and the link is needed for the backlog.
	if retry.Sleep(ctx, 2*sizePause) != nil {
		return
	}
	cause := s.sizeFault(ctx, stuck.bytes)
	if cause == nil {
		_ = retry.Sleep(ctx, sizeRetestAfter) // another create may be tested at once
		return
	}
	s.trial.logger.Error("large uploads to the bucket fail while small ones succeed: check the limits of any proxy on this node's route",
		"bytes", stuck.bytes, "err", cause)
	s.fails.Store(true)
	s.awaitRepair(stuck.bytes)
	s.fails.Store(false)
}

// sizeFault returns the last error of the large writes, if each has failed between two small ones that succeeded.
// Any other outcome says nothing against the size.
func (s *SizeTrial) sizeFault(ctx context.Context, bytes int64) error {
	before, err := s.timedWrite(ctx, health.TrialBytes)
	if err != nil {
		return nil
	}
	for failures := 1; ; failures++ {
		took, err := s.timedWrite(ctx, bytes)
		// A full disk takes small objects for longer than large ones, from any node.
		if err == nil || errors.Is(err, health.ErrDeclined) || blobstore.DiskFull(err) {
			return nil
		}
		if retry.Sleep(ctx, sizePause) != nil {
			return nil
		}
		after, smallErr := s.timedWrite(ctx, health.TrialBytes)
		if smallErr != nil {
			return nil
		}
		// Bytes in socket buffers show no progress, so only the rate of the small writes tells a slow link from a hang.
		silent := errors.Is(err, context.DeadlineExceeded)
		expected := max(before, after) / health.TrialBytes * time.Duration(bytes)
		if silent && took < slowMargin*expected {
			return nil
		}
		if silent || failures == sizeFailures {
			return err
		}
	}
}

// awaitRepair returns when a large write has succeeded, or the trial is closed. It outlasts the stuck create, because a
// node without logs would pass its checks, and get logs again.
func (s *SizeTrial) awaitRepair(bytes int64) {
	var pace health.Pace
	for retry.Sleep(s.trial.life, sizePause) == nil {
		if !pace.Due(time.Now()) {
			continue
		}
		if s.write(s.trial.life, bytes) == nil {
			s.trial.logger.Info("large uploads to the bucket succeed again", "bytes", bytes)
			return
		}
		pace.Checked(time.Now())
	}
}

func (s *SizeTrial) timedWrite(ctx context.Context, bytes int64) (time.Duration, error) {
	began := time.Now()
	err := s.write(ctx, bytes)
	return time.Since(began), err
}

// write repeats the payload, so that it needs no memory for the object.
func (s *SizeTrial) write(ctx context.Context, bytes int64) error {
	var parts [][]byte
	for left := bytes; left > 0; left -= health.TrialBytes {
		parts = append(parts, payload()[:min(left, health.TrialBytes)])
	}
	return s.trial.write(ctx, func(key string) error { return blobstore.TryCreate(ctx, s.bucket.Bucket, key, parts) })
}
