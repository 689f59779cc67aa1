package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

func TestResendTriesTheOldestBatchAlone(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		c.send(1, 2, 3)
		sent := w.take(1, 2, 3)
		sent[0].fail(api.ErrMoved)
		sent[1].fail(&api.SequenceError{Have: 2}) // for the gap that the first one leaves
		time.Sleep(time.Second)
		c.send(4)
		w.take() // the third has no answer yet
		sent[2].fail(api.ErrMoved)

		for _, err := range []error{api.ErrUnavailable, api.ErrUncertain, &api.BusyError{What: "buffer"}} {
			w.awaitResend(1).fail(err)
		}
		oldest := w.awaitResend(1)
		require.Equal(t, sent[0].arrived, oldest.arrived, "the log recognises a repeat by its bytes")
		oldest.store()
		rest := w.take(2, 3, 4)
		require.Equal(t, sent[1].arrived, rest[0].arrived)
		for _, a := range rest {
			a.store()
		}
		c.read(1, 2, 3, 4)
	})
}

func TestResendSkipsBatchesThatAreStored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		c.send(1, 2, 3)
		sent := w.take(1, 2, 3)
		sent[0].fail(api.ErrUncertain)
		sent[1].store()
		sent[2].fail(api.ErrUncertain)
		c.read()
		w.awaitResend(1).store()
		c.read(1, 2)
		w.take(3)[0].fail(api.ErrStored)
		c.read(3)

		c.send(4)
		w.take(4)[0].fail(api.ErrDeleted)
		require.Equal(t, api.ErrDeleted, c.end(), "the answers have ended the doubt")
	})
}

func TestResendEndsAfterALongOutage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.fail(callAppend, api.ErrUnavailable)
		c := w.run(w.open())
		c.send(1)
		time.Sleep(streamPatience - time.Second)
		require.True(t, c.running())
		time.Sleep(2 * time.Second)
		require.ErrorIs(t, c.end(), api.ErrUncertain)
	})
}

func TestLeavingInAnOutageSaysWhetherABatchMayBeStored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		taken := w.run(w.open())
		taken.send(1)
		sent := w.take(1)
		w.fail(callAppend, api.ErrUnavailable)
		sent[0].fail(api.ErrMoved)
		time.Sleep(time.Second)
		taken.leave(api.ErrClosed)
		require.ErrorIs(t, taken.end(), api.ErrUncertain)
		require.NotErrorIs(t, taken.end(), api.ErrClosed, "which would say that nothing was done")

		neverTaken := w.run(w.open())
		neverTaken.send(1)
		time.Sleep(time.Second)
		neverTaken.leave(api.ErrClosed)
		require.Equal(t, api.ErrClosed, neverTaken.end())
	})
}

// inDoubt returns a stream that has stored sequence 1, and its second attempt at sequence 2. The outcome of the first
// attempt is unknown.
func (w *world) inDoubt() (*client, attempt) {
	w.t.Helper()
	c := w.run(w.open())
	c.send(1, 2)
	sent := w.take(1, 2)
	sent[0].store()
	w.change(func(s *state) { s.producer.Last = 1 })
	c.read(1)
	sent[1].fail(api.ErrUncertain)
	return c, w.awaitResend(2)
}

func TestFinalErrorIsReportedOnlyWithoutDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		err       error
		endsDoubt bool
	}{
		"a deleted log":       {err: api.ErrDeleted},
		"an expired producer": {err: api.ErrUnknownProducer},
		"other bytes":         {err: &api.SequenceError{Have: 2, Last: 2, Conflict: true}},
		"a newer producer":    {err: &api.FencedError{What: "producer epoch", Have: 1, Want: 2}},
		"an exclusive writer": {err: &api.FencedError{What: "generation", Have: 2, Want: 3}, endsDoubt: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				certain := w.run(w.open())
				certain.send(1)
				w.take(1)[0].fail(c.err)
				require.Equal(t, c.err, certain.end())

				doubtful, second := w.inDoubt()
				second.fail(c.err)
				if c.endsDoubt {
					require.Equal(t, c.err, doubtful.end())
				} else {
					require.ErrorIs(t, doubtful.end(), api.ErrUncertain)
					require.NotErrorIs(t, doubtful.end(), c.err)
				}
			})
		})
	}
}

func TestRefusalWithoutACopyKeepsTheSession(t *testing.T) {
	for _, refusal := range []error{errStreamRefused, &api.TailError{Want: 5, Tail: 6}, api.ErrLogClosed} {
		t.Run(refusal.Error(), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				c := w.run(w.open())
				c.send(1, 2, 3)
				sent := w.take(1, 2, 3)
				sent[1].fail(refusal)
				sent[2].fail(&api.SequenceError{Have: 3, Last: 1})
				require.True(t, c.running(), "an error may overtake an earlier batch's answer")
				sent[0].store()
				c.read(1)
				require.ErrorIs(t, c.end(), refusal)
				require.Equal(t, c.stream.Opened.Resume, resumeOf(c.end()))
				require.EqualValues(t, 1, c.lastStored())
				require.EqualValues(t, 1, w.now().producer.Epoch)
			})
		})
	}
}

func TestBadBatchIsRefusedBeforeTheLogSeesIt(t *testing.T) {
	undecodable := fmt.Errorf("%w: a header has no name", api.ErrInvalid)
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		c.send(1)
		c.batches <- streamBatch{Sequence: 2, Refusal: undecodable}
		w.take(1)[0].store()
		c.read(1)
		require.ErrorIs(t, c.end(), undecodable)
		require.Equal(t, c.stream.Opened.Resume, resumeOf(c.end()))

		c = w.run(w.open())
		c.batches <- streamBatch{Sequence: 1, Entries: entries(1, fragment.EntryBytesMax+1)}
		require.ErrorAs(t, c.end(), new(*fragment.LimitError))
		w.take()
	})
}

func TestBatchAboveALoweredLimitCountsOnlyAsARepeat(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.change(func(s *state) { s.limits.EntryBytesMax = 100 })
		c := w.run(w.open())
		c.batches <- streamBatch{Sequence: 1, Entries: entries(1, 200)}
		c.batches <- streamBatch{Sequence: 2, Entries: entries(1, 200)}
		sent := w.take(1, 2)
		require.Equal(t, logcall.NoTail, sent[0].IfTail)
		sent[0].store()
		sent[1].fail(&api.TailError{Want: logcall.NoTail, Tail: 102})
		c.read(1)
		require.ErrorAs(t, c.end(), new(*fragment.LimitError))
	})
}

func TestRefusalFencesACopyThatMayBeOnItsWay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c, second := w.inDoubt()
		second.fail(errStreamRefused)
		require.ErrorIs(t, c.end(), errStreamRefused)
		require.EqualValues(t, 2, w.now().producer.Epoch)
		_, err := w.tryResume(c.stream.Opened.Resume)
		require.ErrorAs(t, err, new(*api.FencedError))

		c = w.run(w.resume(resumeOf(c.end())))
		c.send(1, 2)
		sent := w.take(1, 2)
		require.EqualValues(t, 1, sent[0].Batch.ProducerEpoch(), "a repeat keeps the epoch that it was stored with")
		require.EqualValues(t, 2, sent[1].Batch.ProducerEpoch())

		sent[0].store()
		sent[1].fail(errStreamRefused)
		c.read(1)
		require.ErrorIs(t, c.end(), errStreamRefused)
		require.EqualValues(t, 3, w.now().producer.Epoch, "an earlier stream of a resumed session may have sent a copy")
	})
}

func TestRefusalAfterItsCopyWasStored(t *testing.T) {
	refuse := func(w *world, refusal error) *client {
		c, second := w.inDoubt()
		w.change(func(s *state) { s.producer.Last = 2 })
		second.fail(refusal)
		return c
	}
	inWorld(t, func(t *testing.T, w *world) {
		c := refuse(w, &api.TailError{Want: 102, Tail: 103})
		require.ErrorIs(t, c.end(), api.ErrUncertain)
		require.EqualValues(t, 2, c.lastStored())
		require.EqualValues(t, 2, w.resume(resumeOf(c.end())).Opened.Last)
	})
	inWorld(t, func(t *testing.T, w *world) {
		require.Equal(t, &api.SequenceError{Have: 2, Last: 2, Conflict: true}, refuse(w, errStreamRefused).end())
	})
}

func TestRefusalIsUncertainIfItsCopyCannotBeFenced(t *testing.T) {
	for name, obstacle := range map[string]func(*world){
		"another writer has the producer": func(w *world) { w.open() },
		"the log is unavailable":          func(w *world) { w.fail(callOpenProducer, api.ErrUnavailable) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				c, second := w.inDoubt()
				obstacle(w)
				epoch := w.now().producer.Epoch
				second.fail(errStreamRefused)
				time.Sleep(streamPatience)
				require.ErrorIs(t, c.end(), api.ErrUncertain)
				require.Empty(t, resumeOf(c.end()))
				require.Equal(t, epoch, w.now().producer.Epoch)
			})
		})
	}
}
