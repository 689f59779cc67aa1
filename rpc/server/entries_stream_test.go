package server_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/server"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// entryStream is an AppendStream call.
type entryStream struct {
	logv1.EntryService_AppendStreamClient
	opened *logv1.StreamOpened
	cancel context.CancelFunc
}

func openEntryStream(ctx context.Context, cc *grpc.ClientConn, open *logv1.StreamOpen) (*entryStream, error) {
	ctx, cancel := context.WithCancel(ctx)
	call, err := logv1.NewEntryServiceClient(cc).AppendStream(ctx)
	var m *logv1.AppendStreamResponse
	if err == nil {
		_ = call.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: open}}) // Recv has the error
		m, err = call.Recv()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return &entryStream{call, m.GetOpened(), cancel}, nil
}

func (s *entryStream) send(sequence, ifTail uint64, texts ...string) {
	b := &logv1.StreamBatch{Sequence: sequence, IfTail: ifTail}
	for _, text := range texts {
		b.Entries = append(b.Entries, &logv1.Entry{Data: []byte(text)})
	}
	_ = s.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Batch{Batch: b}}) // Recv has the error
}

func (s *entryStream) stored(t *testing.T, sequence, from uint64) {
	t.Helper()
	m, err := s.Recv()
	require.NoError(t, err)
	require.Equal(t, sequence, m.GetAppended().GetSequence())
	require.Equal(t, from, m.GetAppended().GetFromLsn())
}

func (s *entryStream) ends(t *testing.T, reason string) *logv1.Error {
	t.Helper()
	_, err := s.Recv()
	require.Equal(t, reason, reasonOf(err), "%v", err)
	return detailOf(err)
}

func detailOf(err error) *logv1.Error {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*logv1.Error); ok {
			return e
		}
	}
	return nil
}

func reasonOf(err error) string {
	return strings.TrimPrefix(detailOf(err).GetReason().String(), "ERROR_REASON_")
}

type appendFunc func(context.Context, api.AppendRequest, func(api.Ack, error)) error

// tappedLogs are a node's logs, whose answers a test can change.
type tappedLogs struct {
	logservice.Router
	tap         atomic.Pointer[appendFunc]
	incarnation atomic.Uint64
	cutOff      atomic.Bool
}

func (l *tappedLogs) Incarnation() uint64 { return l.incarnation.Load() }

func (l *tappedLogs) CheckFences(ctx context.Context, claims []logservice.Claim, confirm bool) (logservice.ClaimResults, error) {
	if l.cutOff.Load() {
		return logservice.ClaimResults{}, api.ErrUnavailable
	}
	return l.Router.CheckFences(ctx, claims, confirm)
}

func (l *tappedLogs) Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	if tap := l.tap.Load(); tap != nil {
		return (*tap)(ctx, r, done)
	}
	return l.Router.Append(ctx, r, done)
}

// TryAppend may wait, because a tap cannot be asked whether it would.
func (l *tappedLogs) TryAppend(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) (bool, error) {
	return true, l.Append(ctx, r, done)
}

// streamWorld is a node with the log "a".
type streamWorld struct {
	*served
	t    *testing.T
	logs *tappedLogs
	log  *wpd.Log
	cc   *grpc.ClientConn
}

func inStreamWorld(t *testing.T, test func(*testing.T, *streamWorld)) {
	bubble.Test(t, func(t *testing.T) {
		e, _ := newEngine(t, wal.Config{})
		router := e.startRouter(t)
		client := newClient(router)
		t.Cleanup(func() { require.NoError(t, client.Close()) })
		log, err := client.Create(t.Context(), "a", wpd.LogConfig{EntryBytesMax: 512 << 10})
		require.NoError(t, err)
		logs := &tappedLogs{Router: router}
		s := serve(t, server.Config{Logs: logs, Limits: server.Limits{ReceiveBytes: 12 << 20}})
		test(t, &streamWorld{served: s, t: t, logs: logs, log: log, cc: s.conn()})
	})
}

func (w *streamWorld) open(open *logv1.StreamOpen) *entryStream {
	w.t.Helper()
	s, err := openEntryStream(w.t.Context(), w.cc, open)
	require.NoError(w.t, err)
	return s
}

func (w *streamWorld) refusesOpen(reason string, open *logv1.StreamOpen) {
	w.t.Helper()
	_, err := openEntryStream(w.t.Context(), w.cc, open)
	require.Equal(w.t, reason, reasonOf(err), "%v", err)
}

func resuming(resume string) *logv1.StreamOpen {
	return &logv1.StreamOpen{Log: "a", Producer: "p", Resume: resume}
}

// holdBatches keeps all batches from the log, as a paused node would. The returned function ends that, and returns them.
func (w *streamWorld) holdBatches() (end func() []api.AppendRequest) {
	var mu sync.Mutex
	var held []api.AppendRequest
	tap := appendFunc(func(_ context.Context, r api.AppendRequest, _ func(api.Ack, error)) error {
		mu.Lock()
		defer mu.Unlock()
		held = append(held, r)
		return nil
	})
	w.logs.tap.Store(&tap)
	return func() []api.AppendRequest {
		time.Sleep(time.Second)
		w.logs.tap.Store(nil)
		mu.Lock()
		defer mu.Unlock()
		return held
	}
}

func (w *streamWorld) deliver(r api.AppendRequest) error {
	answer := make(chan error, 1)
	if err := w.logs.Router.Append(w.t.Context(), r, func(_ api.Ack, err error) { answer <- err }); err != nil {
		return err
	}
	return <-answer
}

func textsOf(t *testing.T, log *wpd.Log) (texts []string) {
	for e, err := range log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err)
		texts = append(texts, string(e.Data))
	}
	return texts
}

func TestAppendStreamAnswersInOrder(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		s := w.open(&logv1.StreamOpen{Log: "a", Producer: "p", Term: 1<<40 + 7})
		require.EqualValues(t, w.log.ID(), s.opened.GetLogId())
		require.NotZero(t, s.opened.GetGeneration())
		s.send(1, 1, "a", "b")
		s.send(3, 0, "c")
		s.send(4, 4, "d")
		require.NoError(t, s.CloseSend())
		s.stored(t, 1, 1)
		s.stored(t, 3, 3)
		s.stored(t, 4, 4)
		_, err := s.Recv()
		require.Equal(t, io.EOF, err)
		require.Equal(t, []string{"a", "b", "c", "d"}, textsOf(t, w.log))

		w.refusesOpen("FENCED", &logv1.StreamOpen{Log: "a", Producer: "p", Term: 1<<40 + 6})
		o := w.open(&logv1.StreamOpen{LogId: uint64(w.log.ID()), Producer: "p", Term: 1<<40 + 7}).opened
		require.Equal(t, []uint64{4, 4, 5}, []uint64{o.GetLastSequence(), o.GetLastLsn(), o.GetTailLsn()})
	})
}

func TestAppendStreamTakesTermsOf64Bits(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		w.open(&logv1.StreamOpen{Log: "a", Producer: "p", Term: 1<<60 + 3})
		w.refusesOpen("FENCED", &logv1.StreamOpen{Log: "a", Producer: "p", Term: 1<<60 + 2})
		w.refusesOpen("FENCED", &logv1.StreamOpen{Log: "a", Producer: "p", Term: 4})
	})
}

func TestAppendStreamResumesAThousandBatches(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		const stored, all = 1000, 1010
		first := w.open(&logv1.StreamOpen{Log: "a", Producer: "p", Exclusive: true})
		for n := uint64(1); n <= stored; n++ {
			first.send(n, n, fmt.Sprint(n))
		}
		eventually(t, "all are stored", func() bool { return len(textsOf(t, w.log)) == stored })

		second := w.open(resuming(first.opened.GetResume()))
		require.EqualValues(t, stored, second.opened.GetLastSequence())
		require.Equal(t, first.opened.GetGeneration(), second.opened.GetGeneration())
		for n := uint64(1); n <= all; n++ {
			second.send(n, n, fmt.Sprint(n))
		}
		for n := uint64(1); n <= all; n++ {
			if n <= stored-fragment.InFlightMax {
				second.stored(t, n, 0)
			} else {
				second.stored(t, n, n)
			}
		}
		require.Len(t, textsOf(t, w.log), all)
	})
}

func TestAppendStreamStoresNothingAfterARefusal(t *testing.T) {
	for _, c := range []struct {
		name, reason string
		ifTail       uint64
		texts        []string
	}{
		{"a tail that has passed", "TAIL", 1, []string{"x"}},
		{"a tail to come", "TAIL", 9, []string{"x"}},
		{"a large entry", "LIMIT", 0, []string{strings.Repeat("x", 513<<10)}},
		{"many entries", "LIMIT", 0, make([]string, 1001)},
		{"no entry", "INVALID", 0, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			inStreamWorld(t, func(t *testing.T, w *streamWorld) {
				s := w.open(&logv1.StreamOpen{Log: "a", Producer: "p", Exclusive: true})
				generation := s.opened.GetGeneration()
				for n := uint64(1); n <= 3; n++ { // only the first stream is not a resumed one
					s.send(n, 0, "good")
					s.send(n+1, c.ifTail, c.texts...)
					s.send(n+1+uint64(len(c.texts)), 0, "later")
					s.stored(t, n, n)
					s = w.open(resuming(s.ends(t, c.reason).GetResume()))
					require.Equal(t, generation, s.opened.GetGeneration())
				}
				require.Equal(t, []string{"good", "good", "good"}, textsOf(t, w.log))
			})
		})
	}
}

// TestAppendStreamFencesLateCopies: batches of a broken stream arrive after the client has replaced a refused one.
func TestAppendStreamFencesLateCopies(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		s := w.open(resuming(""))
		end := w.holdBatches()
		s.send(1, 5, "refused")
		s.send(2, 0, "after the refused one")
		late := end()
		require.Len(t, late, 2)
		s.cancel()

		s = w.open(resuming(s.opened.GetResume()))
		s.send(1, 5, "refused")
		s = w.open(resuming(s.ends(t, "TAIL").GetResume()))
		s.send(1, 0, "other")
		s.stored(t, 1, 1)
		_ = requireAs[*api.FencedError](t, w.deliver(late[1]))
		require.Equal(t, []string{"other"}, textsOf(t, w.log))
	})
}

// TestAppendStreamReportsNoRefusalOfAStoredBatch: one attempt is refused, and a copy of it is stored right after.
func TestAppendStreamReportsNoRefusalOfAStoredBatch(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		s := w.open(resuming(w.open(resuming("")).opened.GetResume()))
		tap := appendFunc(func(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
			w.logs.tap.Store(nil)
			return w.logs.Router.Append(ctx, r, func(api.Ack, error) { done(api.Ack{}, &api.TailError{Want: 1}) })
		})
		w.logs.tap.Store(&tap)
		s.send(1, 1, "x")
		s = w.open(resuming(s.ends(t, "UNCERTAIN").GetResume()))
		s.send(1, 1, "x")
		s.send(2, 2, "y")
		s.stored(t, 1, 1)
		s.stored(t, 2, 2)
	})
}

func TestAppendStreamHidesFailedAttempts(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		s := w.open(resuming(""))
		var attempts atomic.Int64
		tap := appendFunc(func(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
			switch attempts.Add(1) {
			case 2, 11:
				return w.logs.Router.Append(ctx, r, func(api.Ack, error) { done(api.Ack{}, api.ErrMoved) })
			case 4, 12:
				return &api.BusyError{What: "full"}
			}
			return w.logs.Router.Append(ctx, r, done)
		})
		w.logs.tap.Store(&tap)
		for n := uint64(1); n <= 20; n++ {
			s.send(n, n, "x")
		}
		for n := uint64(1); n <= 20; n++ {
			s.stored(t, n, n)
		}
		require.Greater(t, attempts.Load(), int64(22))
		require.Len(t, textsOf(t, w.log), 20)
	})
}

func TestIdleAppendStreamEnds(t *testing.T) {
	for _, c := range []struct {
		name, reason string
		cause        func(*streamWorld)
	}{
		{"an exclusive rival", "FENCED", func(w *streamWorld) { w.open(&logv1.StreamOpen{Log: "a", Producer: "q", Exclusive: true}) }},
		{"a rival of the same name", "FENCED", func(w *streamWorld) { w.open(resuming("")) }},
		{"a new log of the same name", "DELETED", func(w *streamWorld) {
			require.NoError(w.t, w.logs.Delete(w.t.Context(), logservice.Delete{Log: w.log.ID()}))
			_, err := w.logs.Create(w.t.Context(), "a", api.LogConfig{})
			require.NoError(w.t, err)
			w.open(resuming(""))
		}},
		{"a deleted producer", "UNKNOWN_PRODUCER", func(w *streamWorld) { require.NoError(w.t, w.log.DeleteProducer(w.t.Context(), "p")) }},
		{"a drain", "CLOSING", func(w *streamWorld) { w.Drain() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			inStreamWorld(t, func(t *testing.T, w *streamWorld) {
				s := w.open(resuming(""))
				time.Sleep(time.Minute)
				c.cause(w)
				began := time.Now()
				s.ends(t, c.reason)
				require.Less(t, time.Since(began), time.Second)
				w.refusesOpen(c.reason, resuming(s.opened.GetResume()))
			})
		})
	}
}

func TestIdleAppendStreamLeavesACutOffNode(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		s := w.open(resuming(""))
		w.logs.cutOff.Store(true)
		began := time.Now()
		s.ends(t, "UNAVAILABLE")
		require.InDelta(t, 10, time.Since(began).Seconds(), 1)
	})
}

func TestDrainAnswersAppendStream(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		s := w.open(resuming(""))
		tap := appendFunc(func(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
			w.Drain()
			time.Sleep(time.Second)
			return w.logs.Router.Append(ctx, r, done)
		})
		w.logs.tap.Store(&tap)
		s.send(1, 0, "taken")
		s.send(2, 0, "not taken")
		s.stored(t, 1, 1)
		s.ends(t, "CLOSING")
		require.Equal(t, []string{"taken"}, textsOf(t, w.log))
	})
}

func TestAppendStreamRefusesMistakes(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		_, err := w.logs.Create(t.Context(), "b", api.LogConfig{})
		require.NoError(t, err)
		w.refusesOpen("INVALID", &logv1.StreamOpen{Producer: "p"})
		w.refusesOpen("NOT_FOUND", &logv1.StreamOpen{Log: "c", Producer: "p"})
		w.refusesOpen("DELETED", &logv1.StreamOpen{Log: "b", LogId: uint64(w.log.ID()), Producer: "p"})
		w.refusesOpen("DELETED", &logv1.StreamOpen{Log: "c", LogId: uint64(w.log.ID()), Producer: "p"})
		w.refusesOpen("DELETED", &logv1.StreamOpen{Log: "a", LogId: uint64(w.log.ID()) + 1, Producer: "p"})
		w.refusesOpen("LIMIT", &logv1.StreamOpen{Log: "a", Producer: strings.Repeat("p", 256)})

		s := w.open(resuming(""))
		resume := s.opened.GetResume()
		s.send(1, 0, "x")
		s.send(3, 0, "gap")
		s.stored(t, 1, 1)
		require.EqualValues(t, 1, s.ends(t, "SEQUENCE").GetLast())

		w.refusesOpen("INVALID", resuming(resume[:len(resume)-2]))
		w.refusesOpen("INVALID", &logv1.StreamOpen{Log: "b", Producer: "p", Resume: resume})
		w.refusesOpen("UNKNOWN_PRODUCER", &logv1.StreamOpen{Log: "a", Producer: "q", Resume: resume})
		_, err = openEntryStream(t.Context(), serve(t, server.Config{Logs: w.logs, ClusterID: "another"}).conn(), resuming(resume))
		require.Equal(t, "INVALID", reasonOf(err))
		_, err = openEntryStream(t.Context(), serve(t, server.Config{Logs: w.logs, ReadOnly: true}).conn(), resuming(resume))
		require.ErrorContains(t, err, "read-only")

		s = w.open(resuming(resume))
		s.send(1, 0, "other bytes")
		require.True(t, s.ends(t, "SEQUENCE").GetConflict())

		s = w.open(resuming(resume))
		require.NoError(t, s.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: resuming("")}}))
		require.Empty(t, s.ends(t, "INVALID").GetResume())

		s = w.open(resuming(resume))
		s.send(2, 0, strings.Repeat("x", 1<<20))
		_, err = s.Recv()
		require.Equal(t, codes.ResourceExhausted, status.Code(err))

		w.logs.incarnation.Add(1)
		w.refusesOpen("FENCED", resuming(resume))

		s = w.open(resuming(""))
		s.send(1, 0, "x") // it has not looked at last_sequence
		s.ends(t, "SEQUENCE")

		call, err := logv1.NewEntryServiceClient(w.cc).AppendStream(t.Context())
		require.NoError(t, err)
		(&entryStream{EntryService_AppendStreamClient: call}).ends(t, "UNAVAILABLE") // it sends nothing
		require.Equal(t, []string{"x"}, textsOf(t, w.log))
	})
}

// TestAppendStreamsAreBounded: while the log answers nothing, the node stops receiving, and gives up in the end.
func TestAppendStreamsAreBounded(t *testing.T) {
	inStreamWorld(t, func(t *testing.T, w *streamWorld) {
		const streamMax, nodeMax = 3 * 12 << 20 / (4 << 10), 4 * 12 << 20 / (4 << 10) // small batches count for 4 KiB
		flood := func(producer string) (*entryStream, int) {
			s := w.open(&logv1.StreamOpen{Log: "a", Producer: producer})
			end := w.holdBatches()
			for n := uint64(1); n <= streamMax+100; n++ {
				s.send(n, 0, "x")
			}
			return s, len(end())
		}
		first, taken := flood("p")
		require.Equal(t, streamMax, taken)
		second, taken := flood("q")
		require.Equal(t, nodeMax-streamMax, taken)
		second.cancel()
		first.ends(t, "UNCERTAIN")

		_, taken = flood("r")
		require.Equal(t, streamMax, taken, "ended streams have given their share back")
	})
}
