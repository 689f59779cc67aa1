package blobstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var errSlowDown = &blobstore.ThrottledError{Err: errors.New("slow down")}

// retriedCalls are the calls that the retry policy may give up, by the kind of their requests.
var retriedCalls = map[blobtest.Kind]func(context.Context, *blobstore.Bucket) error{
	blobtest.Read: func(ctx context.Context, b *blobstore.Bucket) error {
		_, _, err := b.ReadRange(ctx, "k", 0, 1)
		return err
	},
	blobtest.List: func(ctx context.Context, b *blobstore.Bucket) (last error) {
		for _, last = range b.List(ctx, "", "") {
		}
		return last
	},
	blobtest.Delete: func(ctx context.Context, b *blobstore.Bucket) error { return b.Delete(ctx, "k") },
}

// TestRetryPolicy: a failure that may pass is retried for a minute, and any other ends a call at once.
func TestRetryPolicy(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for name, c := range map[string]struct {
		err      error
		opts     blobstore.Options
		answered bool          // the store has answered before
		lasts    time.Duration // 0: four attempts
	}{
		"throttled":           {err: errSlowDown, lasts: time.Minute},
		"throttled, RetryFor": {err: errSlowDown, opts: blobstore.Options{RetryFor: 10 * time.Second}, lasts: 10 * time.Second},
		"refused":             {err: refused, answered: true, lasts: time.Minute},
		"connection closed":   {err: fmt.Errorf("send: %w", io.EOF), answered: true, lasts: time.Minute},
		"wrong address":       {err: refused},
		"denied":              {err: fs.ErrPermission, answered: true},
		"failing disk":        {err: &fs.PathError{Op: "read", Err: syscall.EIO}, answered: true},
		"MaxAttempts":         {err: errSlowDown, opts: blobstore.Options{MaxAttempts: 4}},
	} {
		for kind, call := range retriedCalls {
			t.Run(name+"/"+string(kind), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					w, ctx := newWorld(c.opts), t.Context()
					if c.answered {
						require.NoError(t, w.Create(ctx, "k", []byte("x")))
					}
					fault := w.faults.Add(blobtest.Fault{Kind: kind, Before: c.err})
					start := time.Now()
					require.ErrorContains(t, call(ctx, w.Bucket), c.err.Error())
					if c.lasts == 0 {
						wantHits(t, fault, 4)
						return
					}
					require.InDelta(t, c.lasts+time.Second, time.Since(start), float64(time.Second))
				})
			})
		}
	}
}

// TestRetryOutlastsThrottling: a call ends well after 20 s of throttling, and the log names the cause in the meantime.
func TestRetryOutlastsThrottling(t *testing.T) {
	for kind, call := range retriedCalls {
		t.Run(string(kind), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var log bytes.Buffer
				w := newWorld(blobstore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
				w.mem.Put("k", []byte("x"))
				outage := w.faults.Add(blobtest.Fault{Before: errSlowDown})
				time.AfterFunc(20*time.Second, outage.Remove)
				require.NoError(t, call(t.Context(), w.Bucket))
				require.Greater(t, outage.Hits(), 10)
				require.Equal(t, 2, strings.Count(log.String(), "waiting for the store"), log.String())
				require.Contains(t, log.String(), "slow down")
			})
		})
	}
}

// TestProbeOneWritePerSecond: the probe writes one name several times, which GCS and R2 throttle.
func TestProbeOneWritePerSecond(t *testing.T) {
	for seed := range uint64(20) {
		bubble.Test(t, func(t *testing.T) {
			mem := blobtest.NewMem()
			profile := cloudmodel.GCS()
			if seed%2 == 1 {
				profile = cloudmodel.R2()
			}
			store := cloudmodel.New(mem, profile, seed)
			require.NoError(t, blobstore.New(store, blobstore.Options{}).Probe(t.Context()))
			require.Positive(t, store.Counts().Throttled)
			require.Empty(t, mem.Keys(""))
		})
	}
}

// TestLimitIgnoresIsolatedThrottling: one refusal of a healthy store must not make the next creates queue.
func TestLimitIgnoresIsolatedThrottling(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		w := newWorld(blobstore.Options{Registerer: reg})
		rare := w.faults.Add(blobtest.Fault{Match: func(op blobtest.Op) bool { return op.N%1000 == 0 }, Before: errSlowDown})
		w.faults.Add(blobtest.Fault{Delay: 10 * time.Millisecond})
		stop := load(t, w.Bucket, "k", 4)
		time.Sleep(10 * time.Second)
		stop()
		require.GreaterOrEqual(t, rare.Hits(), 3)
		require.Zero(t, metric(t, reg, "wpd_blobstore_limit_waits_total"))
	})
}

// TestBackgroundYields: on a store that takes 10 requests at once, 8 writers keep most of their rate beside 50
// background ones, which still make progress.
func TestBackgroundYields(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &narrow{Mem: blobtest.NewMem()}
		store.takes.Store(10)
		b := blobstore.New(store, blobstore.Options{})
		stopBackground := load(t, b.Background(), "background", 50)
		stopForeground := load(t, b, "foreground", 8)
		time.Sleep(20 * time.Second)
		foreground, background := stopForeground(), stopBackground()
		t.Logf("%d in the foreground, %d in the background", foreground, background)
		require.Positive(t, store.throttled.Load())
		require.Greater(t, foreground, int64(8*100*20*9/10))
		require.Positive(t, background)
	})
}
