package storesensor

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/storage/blobcore"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const bootKey = "nodes/a/1"

// newBucket returns a bucket with one object, whose requests call before first.
func newBucket(before func() error) (*blobcore.Bucket, *blobtest.Faults, *blobtest.Mem) {
	mem := blobtest.NewMem()
	mem.Put(bootKey, []byte("boot"))
	faults := blobtest.NewFaults(mem)
	faults.Hook(func(context.Context, blobtest.Op) error { return before() })
	return blobcore.New(faults, blobcore.Options{HedgePercent: -1}), faults, mem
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
				_, _, err := w.ReadArriving(t.Context(), bootKey, 0, 1, func([]byte) {})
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
		require.ErrorIs(t, w.Create(ctx, "new", []byte("x")), blobcore.ErrUnknown)
		require.Greater(t, faults.Count(blobtest.Create), 1)
		require.Equal(t, 5*time.Second, w.Delay())
	})
}

func TestTrial(t *testing.T) {
	var answer error
	b, faults, mem := newBucket(func() error { return answer })
	trial := NewTrial(b, bootKey)
	require.NoError(t, trial.Run(t.Context()))
	answer = &blobcore.ThrottledError{Err: errors.New("slow down")}
	require.NoError(t, trial.Run(t.Context()))
	answer = fs.ErrPermission
	require.ErrorIs(t, trial.Run(t.Context()), fs.ErrPermission)

	require.Equal(t, 1, faults.Count(blobtest.Read))
	require.Equal(t, 3, faults.Count(blobtest.Create))
	require.Zero(t, b.Requests(), "the metrics count none of them")
	require.Equal(t, []string{bootKey}, mem.Keys(""))

	answer = nil
	require.NoError(t, NewTrial(b, "missing").Run(t.Context()))
	require.Equal(t, []string{bootKey}, mem.Keys(""))
}

func TestTrialFailsIfTheStoreAcceptsTheCreate(t *testing.T) {
	b, _, mem := newBucket(func() error { return nil })
	trial := NewTrial(b, bootKey)
	require.NoError(t, trial.Run(t.Context()))
	require.True(t, mem.Lose(bootKey))
	require.ErrorIs(t, trial.Run(t.Context()), errAccepted)
}

func TestTrialTellsAProxyFromAStoreThatThrottles(t *testing.T) {
	var code string
	b, _, _ := newBucket(func() error {
		answer := blobcore.Answer{Status: http.StatusServiceUnavailable, Code: code}
		return &blobcore.ThrottledError{Err: &blobcore.AnswerError{Answer: answer}}
	})
	trial := NewTrial(b, bootKey)
	for _, code = range []string{"SlowDown", "ServerBusy"} {
		require.NoError(t, trial.Run(t.Context()))
	}
	for _, code = range []string{"", "ServiceUnavailable"} {
		require.ErrorContains(t, trial.Run(t.Context()), "503")
		require.ErrorContains(t, trial.Run(t.Context()), "or a proxy in front of it, is unavailable")
	}
}

func TestTrialOnAStoreThatCannotBeInterrupted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		var started atomic.Int64
		b, _, _ := newBucket(func() error {
			started.Add(1)
			<-release
			return fs.ErrExist
		})
		trial := NewTrial(b, bootKey)
		for range 2 * trialsMax {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.ErrorIs(t, trial.Run(ctx), context.DeadlineExceeded)
			cancel()
		}
		require.EqualValues(t, trialsMax, started.Load())
		close(release)
		synctest.Wait()
		require.NoError(t, trial.Run(t.Context()))
	})
}
