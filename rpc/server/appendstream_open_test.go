package server

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func TestOpenAndResumeSayWhatIsStored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.change(func(s *state) { s.producer.Last, s.producer.LastLSN = 10, 90 })
		opened := w.open().Opened
		require.Equal(t, streamOpened{Log: testLog, Last: 10, LastLSN: 90, Tail: 100, Generation: 2, Resume: opened.Resume, Producer: 3, Epoch: 1}, opened)

		w.change(func(s *state) {
			s.producer.Last, s.producer.LastLSN = 12, 104
			s.tail = 110
		})
		resumed := w.resume(opened.Resume).Opened
		require.Equal(t, streamOpened{Log: testLog, Last: 12, LastLSN: 104, Tail: 110, Generation: 2, Resume: opened.Resume, Producer: 3, Epoch: 1}, resumed)
		require.EqualValues(t, 1, w.now().producer.Epoch, "a resume fences no stream")
	})
}

func TestOpenAndResumeOutlastATakeOver(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		failForAWhile := func(c streamCall, err error) {
			w.fail(c, err)
			time.AfterFunc(streamPatience/3, func() { w.fail(c, nil) })
		}
		began := time.Now()
		failForAWhile(callOpenProducer, api.ErrMoved)
		resume := w.open().Opened.Resume
		for _, c := range []streamCall{callProducer, callTail, callCheckFences} {
			failForAWhile(c, api.ErrUnavailable)
			w.resume(resume)
		}
		require.GreaterOrEqual(t, time.Since(began), 4*streamPatience/3, "each fault has held up a call")
	})
}

func TestOpenGivesUp(t *testing.T) {
	errImpatient := errors.New("the caller has gone")
	busy := &api.BusyError{What: "producers"}
	for name, c := range map[string]struct {
		fault         error
		caller, after time.Duration
		want          error
	}{
		"a deleted log":     {fault: api.ErrDeleted, caller: time.Hour, want: api.ErrDeleted},
		"a busy node":       {fault: busy, caller: time.Hour, want: busy},
		"a lasting outage":  {fault: api.ErrUncertain, caller: time.Hour, after: streamPatience, want: api.ErrUnavailable},
		"the caller leaves": {fault: api.ErrMoved, caller: time.Second, after: time.Second, want: errImpatient},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.fail(callOpenProducer, c.fault)
				ctx, cancel := context.WithTimeoutCause(t.Context(), c.caller, errImpatient)
				defer cancel()
				began := time.Now()
				_, err := w.streams.Open(ctx, api.OpenRequest{Log: testLog, Name: testProducer})
				require.ErrorIs(t, err, c.want)
				require.NotErrorIs(t, err, api.ErrUncertain, "an open stores no entry")
				require.Equal(t, c.after, time.Since(began))
			})
		})
	}
}

func TestResumeRefusesAFencedSession(t *testing.T) {
	for what, fence := range map[string]func(*state){
		"producer epoch": func(s *state) { s.producer.Epoch++ },
		"generation":     func(s *state) { s.generation++ },
		"incarnation":    func(s *state) { s.incarnation++ },
	} {
		t.Run(what, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				resume := w.open().Opened.Resume
				w.change(fence)
				_, err := w.tryResume(resume)
				var fenced *api.FencedError
				require.ErrorAs(t, err, &fenced)
				require.Equal(t, what, fenced.What)
				require.Equal(t, fenced.Have+1, fenced.Want)
			})
		})
	}
}

func TestResumeSaysWhatIsGone(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		resume := w.open().Opened.Resume
		w.change(func(s *state) { s.producer.ID++ })
		_, err := w.tryResume(resume)
		require.ErrorIs(t, err, api.ErrUnknownProducer, "the name belongs to a new producer")

		resume = w.open().Opened.Resume
		w.fail(callProducer, api.ErrNotFound)
		_, err = w.tryResume(resume)
		require.ErrorIs(t, err, api.ErrUnknownProducer)

		w.fail(callTail, api.ErrDeleted)
		_, err = w.tryResume(resume)
		require.ErrorIs(t, err, api.ErrDeleted)
	})
}

// Clients carry a session's text between releases, so the bytes here must never change.
func TestSessionText(t *testing.T) {
	east := newStreamSet(streamSetConfig{Cluster: "east"})
	session := streamSession{Claim: logservice.Claim{Log: 7, Generation: 2, Producer: 3, Epoch: 4}, incarnation: 5, first: 300, raisedAt: 6}
	stored := []byte{1, 0xaa, 0xcc, 0xcf, 0xbe, 0x3, 7, 2, 3, 4, 5, 0xac, 0x02, 6}
	text := base64.RawURLEncoding.EncodeToString
	require.Equal(t, text(stored), east.encode(session))

	laterRelease := slices.Concat(stored, []byte{9})
	for _, b := range [][]byte{stored, laterRelease} {
		decoded, err := east.Decode(text(b))
		require.NoError(t, err)
		require.Equal(t, session, decoded)
	}

	bad := []string{
		text(stored) + "!",
		text(slices.Concat([]byte{anonymousVersion + 1}, stored[1:])),
		newStreamSet(streamSetConfig{Cluster: "west"}).encode(session),
		east.encode(streamSession{Claim: session.Claim}),
	}
	for length := range stored {
		bad = append(bad, text(stored[:length]))
	}
	for _, resume := range bad {
		_, err := east.Decode(resume)
		require.ErrorIs(t, err, api.ErrInvalid, "%q", resume)
	}
}
