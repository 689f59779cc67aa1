package e2e

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// isolate keeps a node from making anything durable, until Heal.
func (w *topicWorld) isolate(node int) {
	others := append(w.Names(slices.DeleteFunc(w.All(), func(i int) bool { return i == node })...), testcluster.StoreHost)
	w.Partition(w.Names(node), others)
}

// The writer dies with five batches in flight, of which it has stored three.
func TestRetriesAfterTakeover(t *testing.T) {
	eachDurability(t, func(t *testing.T, d api.Durability) {
		inTopicWorld(t, 3, func(w *topicWorld) {
			p := w.create("t", 2, d).Partitions[1]
			first := w.warm(0, p.Log, d)
			batch := func(i int) topics.Producer { return topics.Producer{ID: 7, Sequence: int32(3 * i)} }
			var times []fragment.Micros
			for i := range 3 {
				a := w.store(0, p.Log, batch(i), 3)
				require.NoError(w, a.err)
				times = append(times, a.Time)
			}
			w.isolate(0)
			lost := []func() answer{w.send(0, records(p.Log, batch(3), 3)), w.send(0, records(p.Log, batch(4), 3))}
			time.Sleep(100 * time.Millisecond)
			w.Kill(0)
			for _, wait := range lost {
				require.ErrorIs(w, wait().err, api.ErrUncertain)
			}
			for i := range 5 {
				a := w.store(1, p.Log, batch(i), 3)
				require.NoError(w, a.err, "batch %d", i)
				require.Equal(w, first+fragment.LSN(3*i), a.From, "batch %d", i)
				if i < 3 {
					require.Equal(w, times[i], a.Time, "batch %d was stored again", i)
				}
			}
			require.Equal(w, sequence(batch(0), 15), w.values(w.Context(), p.Name, first))
		})
	})
}

// A producer is known after a hand-over there and back, a compaction, and a restart of all nodes.
func TestProducersFollowTheLog(t *testing.T) {
	inTopicWorld(t, 3, func(w *topicWorld) {
		p := w.create("t", 1, api.DurabilityBucket).Partitions[0]
		next := int32(0)
		goOn := func(node int) {
			w.Helper()
			for s := max(0, next-5); s <= next; s++ {
				a := w.store(node, p.Log, topics.Producer{ID: 7, Sequence: s}, 1)
				require.NoError(w, a.err)
				require.Equal(w, fragment.LSN(s+1), a.From)
			}
			next++
		}
		for _, node := range []int{0, 1, 0, 2} {
			goOn(node)
			goOn(node)
			require.NoError(w, w.Node(node).Node().Logs().Release(w.Context(), p.Log))
		}
		w.Kill(w.All()...)
		w.Start(w.All()...)
		w.AwaitReady()
		_, err := w.Client().RunGC(w.Context())
		require.NoError(w, err)
		goOn(1)
		require.True(w, errs.Has[*api.SequenceError](w.store(1, p.Log, topics.Producer{ID: 7}, 1).err), "it is older than the last five")
		require.Equal(w, sequence(topics.Producer{ID: 7}, int(next)), w.values(w.Context(), p.Name, 1))

		// A fork is a plain log, and has no producers.
		source, err := w.Client().Log(w.Context(), p.Name)
		require.NoError(w, err)
		fork, err := source.Fork(w.Context(), "fork", wpd.ForkOptions{})
		require.NoError(w, err)
		require.Equal(w, topics.ErrUnknownProducer, w.store(0, fork.ID(), topics.Producer{ID: 7, Sequence: next}, 1).err)
	})
}

// A batch of 10,000 records meets a crash at every step on its way.
func TestLargeBatchIsAtomic(t *testing.T) {
	t.Parallel()
	const count = 10_000
	eachDurability(t, func(t *testing.T, d api.Durability) {
		inTopicWorld(t, 3, func(w *topicWorld) {
			p := w.create("t", 2, d).Partitions[0]
			outcomes := make(map[string]int)
			for round, step, writer := 0, 0, 0; outcomes["acknowledged"] == 0; round++ {
				require.Less(w, round, 100, outcomes)
				first, producer := w.warm(writer, p.Log, d), topics.Producer{ID: int64(round)}
				wait := w.send(writer, records(p.Log, producer, count))
				time.Sleep(time.Duration(step*step) * 100 * time.Microsecond)
				w.Kill(writer)
				acknowledged := wait().err == nil
				w.Start(writer)
				w.AwaitReady()
				switch there := len(w.values(w.Context(), p.Name, first)); {
				case acknowledged:
					require.Equal(w, count, there)
					outcomes["acknowledged"]++
				case there == 0:
					outcomes["nothing"]++
				default:
					require.Equal(w, count, there)
				}
				if outcomes["nothing"] > 0 { // until then, the write to the own journal has beaten the kill
					step++
				}
				writer = (writer + 1) % 3
				a := w.store(writer, p.Log, producer, count)
				require.NoError(w, a.err)
				require.Equal(w, []fragment.LSN{first, first + count}, []fragment.LSN{a.From, a.To})
			}
			require.Positive(w, outcomes["nothing"])
		})
	})
}

// A paused writer resumes after the seal. Its first batch is in the bucket, and its second is not.
func TestPausedWriter(t *testing.T) {
	inTopicWorld(t, 3, func(w *topicWorld) {
		p := w.create("t", 2, api.DurabilityBucket).Partitions[0]
		first := w.warm(0, p.Log, api.DurabilityBucket)
		w.Cut(testcluster.Stalled, testcluster.StoreHost, w.Node(0).Name)
		stored := w.send(0, records(p.Log, topics.Producer{ID: 7}, 2))
		again := w.send(0, records(p.Log, topics.Producer{ID: 7}, 2))
		time.Sleep(100 * time.Millisecond)
		w.isolate(0)
		unstored := w.send(0, records(p.Log, topics.Producer{ID: 7, Sequence: 2}, 2))
		other := w.store(1, p.Log, topics.Producer{ID: 8}, 1)
		require.Equal(w, first+2, other.From, "the first batch must be stored, and the second not")
		w.Heal()

		for _, a := range []answer{stored(), again()} {
			if a.err == nil {
				require.Equal(w, first, a.From)
			} else {
				require.ErrorIs(w, a.err, api.ErrUncertain)
				require.NotErrorIs(w, a.err, api.ErrMoved)
			}
		}
		require.ErrorIs(w, unstored().err, api.ErrUncertain)
		require.NotErrorIs(w, unstored().err, api.ErrMoved)
		require.Equal(w, first, w.store(1, p.Log, topics.Producer{ID: 7}, 2).From)
		require.Equal(w, first+3, w.store(1, p.Log, topics.Producer{ID: 7, Sequence: 2}, 2).From)
	})
}

// Neither a batch nor its retry is acknowledged before the bucket has it.
func TestNoAcknowledgementBeforeDurability(t *testing.T) {
	inTopicWorld(t, 1, func(w *topicWorld) {
		p := w.create("t", 1, api.DurabilityBucket).Partitions[0]
		w.warm(0, p.Log, api.DurabilityBucket)
		held := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
		answers := make(chan error, 3)
		for _, sequence := range []int32{0, 0, 5} {
			b := records(p.Log, topics.Producer{ID: 7, Sequence: sequence}, 1)
			require.NoError(w, w.at(0).Append(w.Context(), b, nil, func(_ api.Ack, err error) { answers <- err }))
		}
		time.Sleep(time.Second)
		require.Positive(w, held.Hits())
		require.Empty(w, answers)
		held.Remove()
		require.NoError(w, <-answers)
		require.NoError(w, <-answers)
		require.True(w, errs.Has[*api.SequenceError](<-answers))
	})
}

// Sequences wrap inside a batch, and an old epoch's batch arrives late. Both outlast a restart.
func TestSequencesAndEpochs(t *testing.T) {
	inTopicWorld(t, 1, func(w *topicWorld) {
		log := w.create("t", 1, api.DurabilityBucket).Partitions[0].Log
		try := func(epoch int16, sequence int32, count int) answer {
			return w.store(0, log, topics.Producer{ID: math.MaxInt64, Epoch: epoch, Sequence: sequence}, count)
		}
		restart := func() {
			w.Kill(0)
			w.Start(0)
		}
		const high = math.MaxInt32 - 1
		require.Equal(w, topics.ErrUnknownProducer, try(0, high, 5).err)
		done := make(chan error, 1)
		resumed := records(log, topics.Producer{ID: math.MaxInt64, Sequence: high}, 5)
		require.NoError(w, w.at(0).Append(w.Context(), resumed, func() bool { return true }, func(_ api.Ack, err error) { done <- err }))
		require.NoError(w, <-done)
		restart()
		require.EqualValues(w, 1, try(0, high, 5).From)
		require.Equal(w, &api.SequenceError{Have: 4, Last: 2}, try(0, 4, 1).err)
		require.Equal(w, &api.SequenceError{Have: high, Last: 2}, try(0, high, 4).err, "another batch at a stored sequence")
		require.EqualValues(w, 6, try(0, 3, 1).From)

		require.True(w, errs.Has[*api.SequenceError](try(1, 4, 1).err), "a new epoch starts at 0")
		require.EqualValues(w, 7, try(1, 0, 1).From)
		restart()
		for _, sequence := range []int32{3, 4} {
			require.Equal(w, &api.FencedError{What: "producer epoch", Have: 0, Want: 1}, try(0, sequence, 1).err)
		}
		require.EqualValues(w, 7, try(1, 0, 1).From)
		require.EqualValues(w, 8, try(1, 1, 1).From)
	})
}

// An exclusive writer fences Kafka producers, until the log is released.
func TestExclusiveWriter(t *testing.T) {
	inTopicWorld(t, 1, func(w *topicWorld) {
		log, err := w.Client().Create(w.Context(), "plain", wpd.LogConfig{})
		require.NoError(w, err)
		writer, err := log.Writer(w.Context(), wpd.Exclusive())
		require.NoError(w, err)
		require.NoError(w, writer.Close())
		require.True(w, errs.Has[*api.FencedError](w.store(0, log.ID(), topics.Producer{ID: 7}, 2).err))
		require.NoError(w, log.ReleaseExclusive(w.Context()))
		require.NoError(w, w.store(0, log.ID(), topics.Producer{ID: 7}, 2).err)
		w.Kill(0) // the batch is read from the bucket, and its checksum verified
		w.Start(0)
		require.Equal(w, sequence(topics.Producer{ID: 7}, 2), w.values(w.Context(), "plain", 1))
	})
}
