package e2e

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
)

// The old node appends every 2 ms, and is nearer to the bucket than the recovery. The times are fake.
func TestForcedRecoveryFencesABusyNode(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, nil, func(w *world) {
		ctx, cancel := context.WithTimeout(w.Context(), 30*time.Second)
		defer cancel()
		log, err := w.Node(0).Client().Create(ctx, "a", wpd.LogConfig{})
		require.NoError(w, err)
		writer, err := log.Writer(ctx)
		require.NoError(w, err)

		sent := make(chan *wpd.Pending, 1<<14)
		var lastLSN wpd.LSN
		var lastTime time.Time
		var load sync.WaitGroup
		load.Go(func() {
			defer close(sent)
			for n := 1; retry.Sleep(ctx, 2*time.Millisecond) == nil; n++ {
				sent <- writer.AppendAsync(ctx, wpd.Entry{Data: fmt.Append(nil, n)})
			}
		})
		load.Go(func() {
			for p := range sent {
				if lsn, err := p.Wait(ctx); err == nil {
					lastLSN, lastTime = lsn, time.Now()
				}
			}
		})
		time.Sleep(time.Second)

		far := blobtest.NewFaults(keepOpen{w.Store})
		far.Hook(func(ctx context.Context, _ blobtest.Op) error { return retry.Sleep(ctx, 40*time.Millisecond) })
		began := time.Now()
		r, err := node.OpenRecovery(ctx, node.RecoverConfig{Store: blobstore.New(far, blobstore.Options{}), DataDir: w.TempDir(), Force: true})
		require.NoError(w, err)
		defer func() { require.NoError(w, r.Close()) }()
		_, err = r.Look(ctx)
		require.NoError(w, err)
		looked := time.Now()
		report, err := r.Run(ctx)
		require.NoError(w, err)
		cancel()
		load.Wait()

		w.Logf("fenced after %v, recovered after %v", lastTime.Sub(began), time.Since(began))
		require.WithinRange(w, lastTime, looked, began.Add(10*time.Second))
		require.Empty(w, report.Lost)
		require.Greater(w, report.Logs[0].Tail, lastLSN)
	})
}
