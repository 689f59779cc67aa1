package server_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func anonymous(resume string) *logv1.StreamOpen { return &logv1.StreamOpen{Log: "a", Resume: resume} }

func (s *entryStream) finish(t *testing.T) {
	t.Helper()
	require.NoError(t, s.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Finish{Finish: &logv1.StreamFinish{}}}))
	_, err := s.Recv()
	require.Equal(t, io.EOF, err)
}

// appendOnce appends one entry on a stream of its own, and leaves a producer for the next stream.
func (w *streamWorld) appendOnce(text string, lsn uint64) {
	w.t.Helper()
	s := w.open(anonymous(""))
	require.Zero(w.t, s.opened.GetLastSequence())
	s.send(1, 0, text)
	s.stored(w.t, 1, lsn)
	s.finish(w.t)
}

// tapProducers collects the producers of all batches. Read the result only while no batch is under way.
func (w *streamWorld) tapProducers() map[fragment.ProducerID]bool {
	seen := map[fragment.ProducerID]bool{}
	tap := appendFunc(func(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
		seen[r.Batch.Producer()] = true
		return w.logs.Router.Append(ctx, r, done)
	})
	w.logs.tap.Store(&tap)
	return seen
}

// Streams that share one producer reach no limit, however many they are.
func TestAnonymousStreamsLeaveNothingBehind(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		producers := w.tapProducers()
		for lsn := uint64(1); lsn <= 1100; lsn++ {
			w.appendOnce("x", lsn)
		}
		require.Len(t, producers, 1)
		for p, err := range w.log.Producers(t.Context()) {
			t.Errorf("a named producer is left: %v, %v", p, err)
		}
	})
}

func TestAnonymousStreamsDoNotFenceEachOther(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		w.appendOnce("earlier", 1)
		first := w.open(anonymous(""))
		second := w.open(anonymous(""))
		require.Zero(t, first.opened.GetProducerId(), "its claim has only the generation")
		time.Sleep(time.Second) // the node checks the claims of its streams
		first.send(1, 0, "same")
		first.stored(t, 1, 2)
		second.send(1, 0, "same")
		second.stored(t, 1, 3)

		primary := w.open(&logv1.StreamOpen{Log: "a", Term: 5})
		first.ends(t, "FENCED")
		w.refusesOpen("FENCED", anonymous(second.opened.GetResume()))
		w.refusesOpen("FENCED", anonymous(""))
		primary.send(1, 4, "primary")
		primary.stored(t, 1, 4)
	})
}

func TestAnonymousStreamResumesAndGoesOnAfterARefusal(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		w.appendOnce("earlier", 1) // so the producer's sequences differ from the client's
		s := w.open(anonymous(""))
		s.send(1, 0, "a", "b")
		s.stored(t, 1, 2)
		endHold := w.holdBatches()
		s.send(3, 5, "early")
		late := endHold()
		s.cancel()

		s = w.open(anonymous(s.opened.GetResume()))
		s.send(1, 0, "a", "b")
		s.send(3, 5, "early")
		s.stored(t, 1, 2)
		refusal := s.ends(t, "TAIL")
		require.EqualValues(t, 2, refusal.GetLastSequence())

		s = w.open(anonymous(refusal.GetResume()))
		s.send(3, 0, "c")
		s.stored(t, 3, 4)
		require.Error(t, w.deliver(late[0]), "the refused batch stays refused")
		require.Equal(t, []string{"earlier", "a", "b", "c"}, textsOf(t, w.log))

		w.refusesOpen("INVALID", resuming(s.opened.GetResume()))
		w.refusesOpen("INVALID", anonymous(w.open(resuming("")).opened.GetResume()))
	})
}

// Some libraries close their side when they cancel a stream that they then resume.
func TestAnonymousStreamKeepsItsProducerUntilItFinishes(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		s := w.open(anonymous(""))
		s.send(1, 0, "a")
		s.stored(t, 1, 1)
		require.NoError(t, s.CloseSend())
		_, err := s.Recv()
		require.Equal(t, io.EOF, err)
		w.appendOnce("b", 2)

		s = w.open(anonymous(s.opened.GetResume()))
		s.send(2, 0, "c")
		s.stored(t, 2, 3)
	})
}
