package e2e

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
)

// supersede takes the first step of a recovery, and waits as long as the nodes have to notice it.
// No seal follows, so only the claim can stop them.
func (w *world) supersede() {
	require.NoError(w, w.bucket().Create(w.Context(), fragment.IncarnationKey(2), []byte("{}")))
	time.Sleep(5 * time.Second)
	for _, i := range w.All() {
		require.ErrorAs(w, w.Node(i).Node().Err(), new(*cluster.OverError))
	}
}

func errorOf[T any](_ T, err error) error { return err }

func firstError[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}

func inEachShape(t *testing.T, script func(w *world, log *wpd.Log)) {
	for _, nodes := range []int{1, 3} {
		for _, config := range []wpd.LogConfig{{}, journalLog} {
			if nodes == 1 && config == journalLog {
				continue
			}
			t.Run(fmt.Sprint(nodes, config.Durability), func(t *testing.T) {
				inWorld(t, nodes, nil, func(w *world) {
					log, err := w.Node(0).Client().Create(w.Context(), "a", config)
					require.NoError(w, err)
					if nodes > 1 {
						w.move(log, 1)
					}
					w.append(log)
					script(w, log)
					w.Stop(w.All()...)
				})
			})
		}
	}
}

func TestSupersededIdleNodeRefusesEveryCall(t *testing.T) {
	inEachShape(t, func(w *world, log *wpd.Log) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		client, remote := w.Node(0).Client(), w.Client()
		writer, err := log.Writer(ctx)
		require.NoError(w, err)
		followed := make(chan error, 1)
		go func() { followed <- firstError(log.Read(ctx, wpd.Earliest, wpd.Follow())) }()
		time.Sleep(time.Second)

		w.supersede()
		require.Len(w, followed, 1)
		atomic := wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: []wpd.Entry{{}}}}}
		for call, err := range map[string]error{
			"follow":       <-followed,
			"read":         firstError(log.Read(ctx, wpd.Earliest)),
			"linearizable": firstError(log.Read(ctx, wpd.Earliest, wpd.Linearizable())),
			"max lag":      firstError(log.Read(ctx, wpd.Earliest, wpd.MaxLag(time.Hour))),
			"list":         firstError(client.Logs(ctx, "")),
			"create":       errorOf(client.Create(ctx, "b", wpd.LogConfig{})),
			"hold":         errorOf(log.Hold(ctx, "h", 1)),
			"delete":       client.Delete(ctx, "a"),
			"append":       errorOf(writer.Append(ctx, nil)),
			"writer":       errorOf(log.Writer(ctx)),
			"atomic":       errorOf(client.AppendAtomic(ctx, atomic)),
			"cursors":      firstError(log.Cursors(ctx)),
			"tokens":       client.RevokeToken(ctx, "t"),
			"gc":           errorOf(client.RunGC(ctx)),
			"ready":        w.Node(0).Node().Ready(ctx),
		} {
			assert.ErrorContains(w, err, "goes on as incarnation 2", call)
		}
		require.NoError(w, ctx.Err(), "a call hung")
		require.ErrorIs(w, errorOf(log.Info(ctx)), wpd.ErrClosed)
		require.ErrorContains(w, errorOf(remote.Log(ctx, "a")), "goes on as incarnation 2")
	})
}

func TestSupersededBusyNodeStopsWriting(t *testing.T) {
	inEachShape(t, func(w *world, log *wpd.Log) {
		for _, i := range w.All() {
			w.Node(i).Faults.Add(blobtest.Fault{Delay: 200 * time.Millisecond})
		}
		writer, err := log.Writer(w.Context())
		require.NoError(w, err)
		ended := make(chan error, 1)
		go func() {
			var last *wpd.Pending
			for range 200 {
				last = writer.AppendAsync(w.Context(), wpd.Entry{})
				time.Sleep(30 * time.Millisecond)
			}
			ended <- errorOf(last.Wait(w.Context()))
		}()
		creates := func() (n int) {
			for _, i := range w.All() {
				n += w.Node(i).Faults.Count(blobtest.Create)
			}
			return n
		}
		w.supersede()
		before := creates()
		time.Sleep(2 * time.Second)
		require.Len(w, ended, 1)
		require.ErrorContains(w, <-ended, "goes on as incarnation 2")
		require.Equal(w, before, creates())
	})
}
