package storesensor

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var bootKey = fragment.BootKey("a", 1)

// newBucket returns a bucket with one object, whose requests call before first.
func newBucket(before func() error) (*blobstore.Bucket, *blobtest.Faults, *blobtest.Mem) {
	mem := blobtest.NewMem()
	mem.Put(bootKey, []byte("boot"))
	faults := blobtest.NewFaults(mem)
	faults.Hook(func(context.Context, blobtest.Op) error { return before() })
	return blobstore.New(faults, blobstore.Options{HedgePercent: -1}), faults, mem
}

func TestDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var takes time.Duration
		b, _, _ := newBucket(func() error {
			time.Sleep(takes)
			return nil
		})
		w := Watch(b)
		for name, call := range map[string]func() error{
			"create": func() error { return w.Create(t.Context(), "new", []byte("x")) },
			"read": func() error {
				_, _, err := w.ReadRange(t.Context(), bootKey, 0, 1)
				return err
			},
			"read in parts": func() error {
				_, _, err := w.Read(t.Context(), storecall.Read{Key: bootKey, Length: 1, Seen: func([]byte) {}})
				return err
			},
		} {
			require.Zero(t, w.Delay(), name)
			takes = 3 * time.Second
			result := make(chan error)
			go func() { result <- call() }()
			time.Sleep(2 * time.Second)
			require.Equal(t, 2*time.Second, w.Delay(), name)
			require.NoError(t, <-result)

			takes = remembered / 2
			_, _, err := w.ReadRange(t.Context(), bootKey, 0, 1)
			require.NoError(t, err)
			require.Equal(t, 3*time.Second, w.Delay(), name)
			time.Sleep(remembered)
			require.Equal(t, takes, w.Delay(), "%s: the shorter call ended later", name)
			time.Sleep(remembered)
		}
	})
}

func TestDelayIncludesRetries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, faults, _ := newBucket(func() error { return fs.ErrPermission })
		w := Watch(b)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorIs(t, w.Create(ctx, "new", []byte("x")), blobstore.ErrUnknown)
		require.Greater(t, faults.Count(blobtest.Create), 1)
		require.Equal(t, 5*time.Second, w.Delay())
	})
}

func TestStalledEndsWithAnyAnswerOfTheSameKind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, faults, _ := newBucket(func() error { return nil })
		w := Watch(b)
		rule := faults.Add(blobtest.Fault{Hang: true, Match: func(op blobtest.Op) bool { return op.Key == "waits" }})
		result := make(chan error)
		go func() { result <- w.Create(t.Context(), "waits", []byte("x")) }()
		time.Sleep(3 * time.Second)
		_, _, err := w.ReadRange(t.Context(), bootKey, 0, 1)
		require.NoError(t, err)
		require.Equal(t, 3*time.Second, w.Stalled())

		require.NoError(t, w.Create(t.Context(), "passes", []byte("xy")))
		time.Sleep(time.Second)
		require.Equal(t, time.Second, w.Stalled())
		require.EqualValues(t, 2, w.Traffic().Stored)

		rule.Remove()
		rule.Release()
		require.NoError(t, <-result)
		require.Zero(t, w.Stalled())
	})
}

func TestLoadExplainsDelaysInItsDirection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, faults, mem := newBucket(func() error { return nil })
		w := Watch(b)
		mem.Put("cold", make([]byte, loadRate))
		rule := faults.Add(blobtest.Fault{Hang: true, Match: func(op blobtest.Op) bool { return op.Key == "waits" }})
		result := make(chan error)
		go func() { result <- w.Create(t.Context(), "waits", []byte("x")) }()
		// run moves so many bytes twice a second, for longer than a load lasts.
		run := func(up, down int64) (delay time.Duration) {
			for range 10 {
				time.Sleep(time.Second / 2)
				require.NoError(t, w.Create(t.Context(), rand.Text(), make([]byte, up)))
				_, _, err := w.ReadRange(t.Context(), "cold", 0, down)
				require.NoError(t, err)
				delay = w.DelayWithoutLoad()
			}
			return delay
		}
		require.Zero(t, run(loadRate, 1))
		require.Equal(t, 10*time.Second, run(loadRate/8, 1), "uploads crawl")
		require.Equal(t, 15*time.Second, run(1, loadRate), "uploads hang beside a replay")
		rule.Remove()
		rule.Release()
		require.NoError(t, <-result)
	})
}

func TestTrialRead(t *testing.T) {
	var answer error
	b, _, _ := newBucket(func() error { return answer })
	trial := newTrial(t, b)
	answer = fs.ErrNotExist
	require.NoError(t, trial.Read(t.Context()))
	answer = fs.ErrPermission
	require.Equal(t, answer, trial.Read(t.Context()))
	answer = &blobstore.ThrottledError{Err: errors.New("slow down")}
	require.ErrorIs(t, trial.Read(t.Context()), health.ErrDeclined)
}

func newTrial(t *testing.T, b *blobstore.Bucket) *Trial {
	trial := NewTrial(b, "a", 1, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { trial.Close(context.Background()) })
	return trial
}

func TestTrial(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var answer error
		b, faults, mem := newBucket(func() error { return answer })
		trial := newTrial(t, b)
		require.NoError(t, trial.Read(t.Context()))
		require.NoError(t, trial.Write(t.Context()))
		synctest.Wait()
		require.Equal(t, []string{bootKey}, mem.Keys(""))

		answer = &blobstore.ThrottledError{Err: errors.New("slow down")}
		require.ErrorIs(t, trial.Write(t.Context()), health.ErrDeclined)
		for _, answer = range []error{fs.ErrPermission, fs.ErrExist} {
			require.Equal(t, answer, trial.Write(t.Context()))
		}
		require.Equal(t, 1, faults.Count(blobtest.Read))
		require.Equal(t, 4, faults.Count(blobtest.Create))
		require.Zero(t, b.Requests(), "the metrics count none of them")
	})
}

func TestTrialLeavesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, faults, mem := newBucket(func() error { return nil })
		trial := newTrial(t, b)
		const foreign = "probe/unsafe"
		mem.Put(foreign, nil)
		kept := []string{bootKey, foreign}
		writeWithoutDelete := func() *blobtest.Rule {
			rule := faults.Add(blobtest.Fault{Before: blobtest.ErrFault, Match: func(op blobtest.Op) bool { return op.Kind == blobtest.Delete }})
			require.NoError(t, trial.Write(t.Context()))
			synctest.Wait()
			require.Len(t, mem.Keys(trial.prefix), 1)
			return rule
		}

		rule := writeWithoutDelete()
		time.Sleep(time.Hour)
		rule.Remove()
		time.Sleep(2 * sweepEvery)
		require.Equal(t, kept, mem.Keys(""), "after deletes have failed for long")

		require.NoError(t, trial.Write(t.Context()))
		time.Sleep(lateMax - time.Second)
		mem.Put(trial.prefix+"late", nil)
		time.Sleep(2 * sweepEvery)
		require.Equal(t, kept, mem.Keys(""), "after a write that arrived late")

		lists := faults.Count(blobtest.List)
		time.Sleep(time.Hour)
		require.Equal(t, lists, faults.Count(blobtest.List), "the sweeps have ended")

		writeWithoutDelete().Remove()
		trial.Close(t.Context())
		require.Equal(t, kept, mem.Keys(""), "after Close")
		require.ErrorIs(t, trial.Write(t.Context()), health.ErrDeclined)
	})
}

func TestTrialDeletesWhatCrashedNodesLeft(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, faults, mem := newBucket(func() error { return nil })
		const ofStartupCheck = "probe/ABC-0"
		kept := []string{bootKey, ofStartupCheck}
		mem.Put(ofStartupCheck, nil)
		mem.Put("probe/a-check-1", nil)
		mem.Put("probe/b-check-1", nil)
		rule := faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
		trial := newTrial(t, b)
		trial.SweepLeftovers()
		synctest.Wait()
		require.Positive(t, rule.Hits())
		rule.Remove()
		time.Sleep(2 * sweepEvery)
		require.Equal(t, kept, mem.Keys(""), "after a start")
		require.Equal(t, 2, faults.Count(blobtest.List))

		require.NoError(t, trial.Write(t.Context()))
		mem.Put("probe/b-check-2", nil)
		time.Sleep(2 * sweepEvery)
		require.Equal(t, kept, mem.Keys(""), "after a round with a node that never returns")
	})
}

func TestTrialTellsAProxyFromAStoreThatThrottles(t *testing.T) {
	var code string
	b, _, _ := newBucket(func() error {
		answer := blobstore.Answer{Status: http.StatusServiceUnavailable, Code: code}
		return &blobstore.ThrottledError{Err: &blobstore.AnswerError{Answer: answer}}
	})
	trial := newTrial(t, b)
	for _, code = range []string{"SlowDown", "ServerBusy"} {
		require.ErrorIs(t, trial.Write(t.Context()), health.ErrDeclined)
	}
	for _, code = range []string{"", "ServiceUnavailable"} {
		require.NotErrorIs(t, trial.Write(t.Context()), health.ErrDeclined)
		require.ErrorContains(t, trial.Write(t.Context()), "503")
		require.ErrorContains(t, trial.Write(t.Context()), "or a proxy in front of it, is unavailable")
	}
}

func TestTrialOnAStoreThatCannotBeInterrupted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		var started atomic.Int64
		b, _, _ := newBucket(func() error {
			started.Add(1)
			<-release
			return nil
		})
		trial := newTrial(t, b)
		for range 2 * trialsMax {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.ErrorIs(t, trial.Write(ctx), context.DeadlineExceeded)
			cancel()
		}
		require.EqualValues(t, trialsMax, started.Load())
		close(release)
		synctest.Wait()
		require.NoError(t, trial.Write(t.Context()))
	})
}
