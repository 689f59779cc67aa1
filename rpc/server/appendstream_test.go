package server

import (
	"errors"
	"fmt"
	"io"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestBatchesArePipelinedAndAnsweredInOrder(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.change(func(s *state) { s.producer.Last = 10 })
		c := w.run(w.open())
		c.batches <- streamBatch{Sequence: 11, Entries: entries(3, 1), IfTail: 111}
		c.send(14, 15)
		close(c.batches)

		sent := w.take(11, 14, 15)
		first := sent[0]
		require.Equal(t, testLog, first.Log)
		require.EqualValues(t, 111, first.IfTail)
		require.Equal(t, 3, first.Batch.Count())
		require.Equal(t, w.now().producer.ID, first.Batch.Producer())
		require.Equal(t, w.now().producer.Epoch, first.Batch.ProducerEpoch())
		require.Equal(t, w.now().generation, first.Batch.Generation())
		require.EqualValues(t, first.Batch.Len()+sent[1].Batch.Len()+sent[2].Batch.Len(), c.charged.Load())

		sent[1].store()
		c.read()
		first.store()
		answers := c.read(11, 14)
		require.Equal(t, first.ack(), answers[0].Ack)
		require.Equal(t, sent[1].ack(), answers[1].Ack)
		require.True(t, c.running(), "the client's end waits for the last answer")
		sent[2].store()
		c.read(15)
		require.NoError(t, c.end())
	})
}

func TestWrongSequenceEndsTheStreamAfterTheEarlierAnswers(t *testing.T) {
	for name, wrong := range map[string]uint64{"a repeat": 1, "a gap": 3} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				c := w.run(w.open())
				c.send(1, wrong, 2)
				w.take(1)[0].store()
				c.read(1)
				require.Equal(t, &api.SequenceError{Have: wrong, Last: 1}, c.end())
				require.Equal(t, c.end(), c.stream.WithLastStored(c.end()), "the client must not trust its own count")
				w.take()
			})
		})
	}
}

func TestResumedStreamRepeatsOnlyItsOwnSession(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.change(func(s *state) { s.producer.Last = 10 })
		resume := w.open().Opened.Resume
		w.change(func(s *state) { s.producer.Last = 12 })
		for _, wrong := range []uint64{0, 10, math.MaxInt64 + 1} {
			c := w.run(w.resume(resume))
			c.send(wrong)
			require.Equal(t, &api.SequenceError{Have: wrong, Last: 12}, c.end())
		}

		c := w.run(w.resume(resume))
		c.send(11)
		w.take(11)[0].fail(api.ErrStored)
		require.Zero(t, c.read(11)[0].Ack, "the log has forgotten the LSNs")
		c.leave(api.ErrClosed)
		require.EqualValues(t, 12, c.lastStored())
	})
}

func TestUnreadAnswersHoldUpOnlyTheirStream(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		deaf := w.run(w.open())
		deaf.send(1, 2, 3, 4, 5)
		for _, a := range w.take(1, 2, 3, 4) {
			a.store()
		}
		time.Sleep(2 * streamPatience)
		w.take()

		other := w.run(w.resume(deaf.stream.Opened.Resume))
		other.send(11, 12, 13, 14)
		w.take(11, 12, 13, 14)

		deaf.read(1, 2, 3, 4)
		w.take(5)
	})
}

func TestStreamsShareTheNodesMemory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.run(w.open())
		first.send(1, 2, 3, 4)
		sent := w.take(1, 2, 3, 4)
		second := w.run(w.resume(first.stream.Opened.Resume))
		second.send(11, 12, 13, 14)
		w.take(11, 12)

		sent[0].store()
		w.take(13)
		first.abort(errHungUp)
		w.take(14)
	})
}

func TestBatchAboveTheLimitsGoesAlone(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		c.send(1)
		c.batches <- streamBatch{Sequence: 2, Entries: entries(1, 2*nodeBatches*flightCostMin)}
		c.send(3)
		for sequence := uint64(1); sequence <= 3; sequence++ {
			w.take(sequence)[0].store()
			c.read(sequence)
		}
	})
}

func TestBatchThatIsNotAdmittedEndsTheStream(t *testing.T) {
	for name, c := range map[string]struct {
		call streamCall
		err  error
	}{
		"its token has ended": {callCharge, api.ErrUnauthenticated},
		"its log was deleted": {callLimits, api.ErrDeleted},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				x := w.run(w.open())
				x.send(1)
				sent := w.take(1)
				w.fail(c.call, c.err)
				x.send(2)
				w.take()
				sent[0].store()
				x.read(1)
				require.Equal(t, c.err, x.end())
			})
		})
	}
}

func TestStreamEndsWhenTheLogAnswersNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		time.Sleep(2 * streamPatience)
		require.True(t, c.running(), "an idle stream does not stall")

		c.send(1, 2)
		sent := w.take(1, 2)
		time.Sleep(streamPatience - time.Second)
		sent[0].store()
		c.read(1)
		time.Sleep(streamPatience - time.Second)
		c.send(3)
		require.True(t, c.running(), "an answer restarts the wait")
		time.Sleep(time.Second)
		require.ErrorIs(t, c.end(), api.ErrUncertain, "a new batch does not")
		require.EqualValues(t, 1, c.lastStored())

		sent[1].store() // a late answer must not free the batch's memory again
	})
}

func TestLeavingAnswersWhatIsInFlight(t *testing.T) {
	for name, cause := range map[string]error{
		"the node stops":            api.ErrClosed,
		"a cause that wraps io.EOF": fmt.Errorf("read a token: %w", io.EOF),
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				c := w.run(w.open())
				c.send(1, 2, 3, 4, 5)
				sent := w.take(1, 2, 3, 4)
				c.leave(cause)
				require.True(t, c.running())
				for _, a := range sent {
					a.store()
				}
				c.read(1, 2, 3, 4)
				require.Equal(t, cause, c.end())
				require.EqualValues(t, 4, c.lastStored())
				w.take()
			})
		})
	}
}

func TestCancellationDoesNotWaitForTheLog(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		c.send(1, 2)
		w.take(1, 2)
		cause := errors.New("the connection is closed")
		c.abort(cause)
		require.Equal(t, cause, c.end())
	})
}

func TestFailedSendEndsTheStream(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		c.send(1, 2)
		c.hangUp()
		w.take(1, 2)[0].store()
		require.Equal(t, errHungUp, c.end())
	})
}
