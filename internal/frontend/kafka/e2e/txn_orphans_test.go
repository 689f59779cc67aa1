package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/offline"
)

// leaveOpen has node 0 coordinate an atomic append that cannot commit, between two plain entries of t~0.
func (w *world) leaveOpen() {
	c := w.Node(0).Client()
	a := w.transfer(c, "committed")
	a.ID = "x"
	must(c.AppendAtomic(w.Context(), a))
	if len(w.All()) > 1 {
		w.move(0, shardOf("x"))
		w.move(1, "t~0", "t~1")
	}
	log := w.log("t~0")
	writer := must(log.Writer(w.Context()))
	before := must(writer.Append(w.Context(), []byte("before")))

	must(w.Node(0).Node().PauseCommits(w.Context(), 1, false))
	a = w.transfer(c, "orphan")
	a.ID, a.Sequence = "x", 1
	ctx, cancel := context.WithCancel(w.Context())
	done := make(chan error)
	go func() {
		_, err := c.AppendAtomic(ctx, a)
		done <- err
	}()
	w.Cleanup(func() {
		cancel()
		require.Error(w, <-done)
	})
	w.Await("the part", func() bool { return must(log.Tail(w.Context(), wpd.Linearizable())) > before+1 })
	must(writer.Append(w.Context(), []byte("after")))
	w.ok(writer.Close())
	require.Equal(w, before+1, must(log.Stable(w.Context())), "a reader leaves the append of a live coordinator alone")
}

func TestFirstReadPassesAnOrphanedAtomicAppend(t *testing.T) {
	restart := func(w *world) *wpd.Client {
		w.Start(0)
		return w.Node(0).Client()
	}
	takeOver := func(reader int) func(*world) *wpd.Client {
		return func(w *world) *wpd.Client {
			w.Kill(0)
			must(w.state("x")) // the new coordinator answers
			return w.Node(reader).Client()
		}
	}
	for name, c := range map[string]struct {
		nodes int
		end   func(*world) *wpd.Client
	}{
		"close": {1, func(w *world) *wpd.Client {
			w.Stop(0)
			return restart(w)
		}},
		"kill": {1, func(w *world) *wpd.Client {
			w.Kill(0)
			return restart(w)
		}},
		"recovery": {1, func(w *world) *wpd.Client {
			w.Kill(0)
			_, c := w.recover(w.bucket().Clone())
			return c
		}},
		"take-over, at the writer":   {3, takeOver(1)},
		"take-over, at another node": {3, takeOver(2)},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, c.nodes, nil, func(w *world) {
				w.leaveOpen()
				client := c.end(w)
				require.Equal(w, "committed before after", w.read(must(client.Log(w.Context(), "t~0")), wpd.Earliest))
			})
		})
	}
}

func TestPositionsPassAnOrphanedAtomicAppend(t *testing.T) {
	for name, check := range map[string]func(*world, *wpd.Log){
		"stable": func(w *world, l *wpd.Log) { require.GreaterOrEqual(w, must(l.Stable(w.Context())), wpd.LSN(6)) },
		"last":   func(w *world, l *wpd.Log) { require.Equal(w, "after", w.read(l, wpd.Last(1))) },
		"tail": func(w *world, l *wpd.Log) {
			r := must(l.Reader(w.Context(), wpd.Tail))
			defer r.Close()
			require.GreaterOrEqual(w, r.Position(), wpd.LSN(6))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, nil, func(w *world) {
				w.leaveOpen()
				w.Kill(0)
				w.Start(0)
				check(w, must(w.Node(0).Client().Log(w.Context(), "t~0")))
			})
		})
	}
}

func TestOrphanedAtomicAppendEndsWithoutAReader(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.leaveOpen()
		w.kill(0)
		time.Sleep(3 * time.Second) // long before its timeout
		require.Equal(w, "committed before after", w.offline(w.bucket(), "t~0", offline.ReadOptions{}))
	})
}
