package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

func (w *indexWorld) requireProducers(log string, want ...string) {
	w.Helper()
	var names []string
	for p, err := range w.log(log).Producers(w.Context()) {
		require.NoError(w, err)
		names = append(names, p.Name)
	}
	require.Equal(w, want, names)
}

func (w *indexWorld) configure(log string, change func(*wpd.LogConfig)) {
	w.Helper()
	require.NoError(w, w.log(log).Configure(w.Context(), change))
}

// deleteProducer calls a node over gRPC.
func (w *indexWorld) deleteProducer(at int, log, name string) {
	w.Helper()
	handle, err := w.Dial("operator", at).Log(w.Context(), log)
	require.NoError(w, err)
	require.NoError(w, handle.DeleteProducer(w.Context(), name))
	delete(w.stored, producer{log, name})
}

// The ways in which producer a of log0 goes. Producer b stays.
var removals = map[string]func(w *indexWorld){
	"deleted": func(w *indexWorld) { w.deleteProducer((w.Writer("log0")+1)%len(w.All()), "log0", "a") },
	"expired": func(w *indexWorld) {
		w.configure("log0", func(c *wpd.LogConfig) { c.ProducerExpiry = time.Minute })
		for range 5 {
			time.Sleep(30 * time.Second)
			w.append("log0", "b")
		}
		w.configure("log0", func(c *wpd.LogConfig) { c.ProducerExpiry = 0 })
		delete(w.stored, producer{"log0", "a"})
	},
}

func TestRemovedProducerStaysGone(t *testing.T) {
	for how, remove := range removals {
		for _, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
			t.Run(fmt.Sprint(how, " ", durability), func(t *testing.T) {
				if how == "expired" && durability == wpd.DurabilityJournal {
					testenv.Slow(t)
				}
				inIndexWorld(t, 3, tiny, cutOften, func(w *indexWorld) {
					w.configure("log0", func(c *wpd.LogConfig) { c.Durability = durability })
					w.round(3)
					remove(w)
					stillGone := func() {
						w.Helper()
						w.append("log0", "b")
						w.requireProducers("log0", "b")
						w.requireWhole()
					}
					victim := w.Writer("log0")
					w.Kill(victim)
					stillGone()
					w.Start(victim)
					w.AwaitReady()
					w.gc()
					stillGone()
					w.restart()
					stillGone()

					w.append("log0", "a") // it starts anew
					w.append("log0", "a")
					w.deleteProducer(0, "log0", "a")
					if durability == wpd.DurabilityJournal {
						w.Stop(w.All()...) // otherwise the recovery reports that the journals may have had more
					}
					w.recover()
					stillGone()
					require.Empty(w, w.problems(w.bucket()))
				})
			})
		}
	}
}

func TestProducerDeletedElsewhereStaysGoneAfterTheLogReturns(t *testing.T) {
	inIndexWorld(t, 3, tiny, cutOften, func(w *indexWorld) {
		w.round(4) // cuts follow, so the states of log0 are in an index
		id, home := w.log("log0").ID(), w.Writer("log0")
		move := func(from, to int) {
			require.NoError(w, w.Node(from).Node().Logs().Release(w.Context(), id))
			require.NoError(w, w.Node(to).Node().Logs().Take(w.Context(), id))
		}
		away := (home + 1) % 3
		move(home, away)
		w.deleteProducer(home, "log0", "a")
		move(away, home)
		w.append("log0", "b")
		w.restart()
		w.requireProducers("log0", "b")
		w.gc()
		w.recover()
		w.requireProducers("log0", "b")
		w.requireWhole()
	})
}

func TestBackupKnowsADeletedProducer(t *testing.T) {
	inIndexWorld(t, 1, tiny, cutOften, func(w *indexWorld) {
		target := blobtest.NewMem()
		w.round(2)
		w.backup(target)
		w.deleteProducer(0, "log0", "a")
		w.backup(target)
		require.Empty(w, w.problems(blobstore.New(target, blobstore.Options{})))

		w.Kill(0)
		for _, key := range w.mem.Keys("") {
			w.mem.Lose(key)
		}
		for _, key := range target.Keys("") {
			data, _ := target.Object(key)
			w.mem.Put(key, data)
		}
		w.recover()
		w.requireProducers("log0", "b")
		w.requireWhole()
	})
}

func TestForkHasProducersOfItsOwn(t *testing.T) {
	inIndexWorld(t, 1, tiny, cutOften, func(w *indexWorld) {
		w.round(1)
		w.configure("log0", func(c *wpd.LogConfig) { c.ProducerExpiry = time.Minute })
		fork, err := w.log("log0").Fork(w.Context(), "fork", wpd.ForkOptions{})
		require.NoError(w, err)
		w.counts["fork"] = w.counts["log0"]
		require.ErrorIs(w, fork.DeleteProducer(w.Context(), "a"), wpd.ErrNotFound)
		w.append("fork", "a")
		w.append("fork", "b")
		w.deleteProducer(0, "fork", "a")
		w.deleteProducer(0, "log0", "b")
		w.restart()
		w.requireProducers("log0", "a")
		w.requireProducers("fork", "b")

		w.append("fork", "b")
		time.Sleep(3 * time.Minute)
		w.requireProducers("fork") // it has its source's expiry
	})
}

func TestWriterOfADeletedProducerEnds(t *testing.T) {
	inIndexWorld(t, 1, tiny, nil, func(w *indexWorld) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		for _, entries := range []int{0, 1} {
			name := fmt.Sprint("p", entries)
			writer, err := w.log("log0").Writer(ctx, wpd.ProducerID(name))
			require.NoError(w, err)
			for range entries {
				_, err := writer.Append(ctx, []byte("1"))
				require.NoError(w, err)
				w.counts["log0"]++
			}
			w.deleteProducer(0, "log0", name)
			for range 2 {
				_, err = writer.Append(ctx, []byte("late"))
				require.ErrorIs(w, err, wpd.ErrUnknownProducer)
				require.ErrorContains(w, err, fmt.Sprintf("producer %q was deleted", name))
			}
		}
		w.requireWhole()
	})
}
