package server_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// endsUnread drops the stream's remaining answers, as grpc-js may, and returns its error.
func (s *entryStream) endsUnread(t *testing.T, reason string) *logv1.Error {
	t.Helper()
	for {
		if _, err := s.Recv(); err != nil {
			require.Equal(t, reason, reasonOf(err), "%v", err)
			return detailOf(err)
		}
	}
}

func TestAppendStreamRefusalHasLastSequence(t *testing.T) {
	for reason, refuse := range map[string]func(s *entryStream, sequence uint64){
		"TAIL":    func(s *entryStream, sequence uint64) { s.send(sequence, 999, "x") },
		"LIMIT":   func(s *entryStream, sequence uint64) { s.send(sequence, 0, strings.Repeat("x", 513<<10)) },
		"INVALID": func(s *entryStream, sequence uint64) { s.send(sequence, 0) },
	} {
		t.Run(reason, func(t *testing.T) {
			inStreamWorld(t, func(t *testing.T, w *streamWorld) {
				var last uint64
				var resume string
				for _, c := range []struct {
					resumed bool
					batches int
				}{{false, 0}, {true, 0}, {true, 45}, {true, 0}, {false, 0}, {false, 45}} {
					if !c.resumed {
						resume = ""
					}
					s := w.open(resuming(resume))
					for range c.batches {
						s.send(last+1, 0, "a", "b")
						last += 2
					}
					refuse(s, last+1)
					e := s.endsUnread(t, reason)
					require.Equal(t, &last, e.LastSequence, "%+v", c)
					require.Len(t, textsOf(t, w.log), int(last))
					resume = e.GetResume()
				}

				s := w.open(resuming(resume))
				refuse(s, last+100)
				_, err := s.Recv()
				require.LessOrEqual(t, detailOf(err).GetLastSequence(), last, "the client's own count proves nothing")
			})
		})
	}
}

func TestAppendStreamRepeatOutlastsALoweredLimit(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		large := strings.Repeat("x", 4<<10)
		first := w.open(resuming(""))
		first.send(1, 0, large)
		first.stored(t, 1, 1)
		require.NoError(t, w.log.Configure(t.Context(), func(c *wpd.LogConfig) { c.EntryBytesMax = 1 << 10 }))

		s := w.open(resuming(first.opened.GetResume()))
		s.send(1, 0, large)
		s.stored(t, 1, 1)
		s.send(2, 0, large)
		s.send(3, 0, "after the refused one")
		require.Equal(t, new(uint64(1)), s.endsUnread(t, "LIMIT").LastSequence)
		require.Len(t, textsOf(t, w.log), 1)
	})
}

// TestAppendStreamEndClaimsOnlyWhatIsKnown: two entries are answered before each end.
func TestAppendStreamEndClaimsOnlyWhatIsKnown(t *testing.T) {
	for _, c := range []struct {
		name, reason string
		cause        func(*streamWorld, *entryStream)
		want         *uint64
	}{
		{"a drain", "CLOSING", func(w *streamWorld, _ *entryStream) { w.Drain() }, new(uint64(2))},
		{"a rival that goes on with the sequences", "FENCED", func(w *streamWorld, _ *entryStream) {
			rival := w.open(resuming(""))
			rival.send(3, 0, "the rival's")
			rival.stored(w.t, 3, 3)
		}, new(uint64(2))},
		{"a batch without an outcome", "UNCERTAIN", func(w *streamWorld, s *entryStream) {
			end := w.holdBatches()
			s.send(3, 0, "held")
			require.Len(w.t, end(), 1)
		}, new(uint64(2))},
		{"a copy of a refused batch that is stored", "UNCERTAIN", func(w *streamWorld, s *entryStream) {
			tap := appendFunc(func(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
				return w.logs.Router.Append(ctx, r, func(api.Ack, error) { done(api.Ack{}, &api.TailError{Want: 3}) })
			})
			w.logs.tap.Store(&tap)
			s.send(3, 3, "x")
		}, new(uint64(3))},
		{"a miscount", "SEQUENCE", func(_ *streamWorld, s *entryStream) { s.send(9, 0, "x") }, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			inStreamWorld(t, func(t *testing.T, w *streamWorld) {
				s := w.open(resuming(w.open(resuming("")).opened.GetResume()))
				s.send(1, 0, "a", "b")
				s.stored(t, 1, 1)
				c.cause(w, s)
				require.Equal(t, c.want, s.ends(t, c.reason).LastSequence)
			})
		})
	}
}

func TestAppendStreamRefusesTheIDOfADeletedLog(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		old := uint64(w.log.ID())
		resume := w.open(resuming("")).opened.GetResume()
		require.NoError(t, w.logs.Delete(t.Context(), logservice.Delete{Log: w.log.ID()}))
		_, err := w.logs.Create(t.Context(), "a", api.LogConfig{})
		require.NoError(t, err)
		current := w.open(resuming(""))

		w.refusesOpen("DELETED", &logv1.StreamOpen{Log: "a", LogId: old, Producer: "p", Exclusive: true})
		w.refusesOpen("DELETED", &logv1.StreamOpen{LogId: old, Producer: "p"})
		w.refusesOpen("DELETED", &logv1.StreamOpen{Log: "a", LogId: old, Producer: "p", Resume: resume})
		w.refusesOpen("DELETED", &logv1.StreamOpen{Log: "a", LogId: old, Producer: "p", Resume: current.opened.GetResume()})

		current.send(1, 0, "not fenced")
		current.stored(t, 1, 1)
	})
}

func TestOpenedHasTheClaimOfItsStream(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		failures := func(o *logv1.StreamOpened) []*logv1.FenceFailure {
			claim := &logv1.FenceClaim{LogId: o.GetLogId(), Generation: o.GetGeneration(), ProducerId: o.GetProducerId(), Epoch: o.GetEpoch()}
			m, err := logv1.NewFenceServiceClient(w.cc).CheckFences(t.Context(), &logv1.CheckFencesRequest{Claims: []*logv1.FenceClaim{claim}, Confirm: true})
			require.NoError(t, err)
			return m.GetFailures()
		}
		named := w.open(resuming("")).opened
		borrowed := w.open(anonymous("")).opened
		require.Empty(t, failures(named))
		w.open(resuming(""))
		require.Len(t, failures(named), 1)
		require.Empty(t, failures(borrowed))
	})
}
