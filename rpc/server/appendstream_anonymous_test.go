package server

import (
	"context"
	"encoding/base64"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (w *world) Info(context.Context, fragment.LogID, api.Detail) (api.LogInfo, error) {
	return api.LogInfo{AcceptedLosses: w.now().losses}, nil
}

// runAnonymous returns a stream that has stored its sequence 1, as sequence 11 of its producer.
func (w *world) runAnonymous() *client {
	w.t.Helper()
	w.change(func(s *state) { s.producer.Last = 10 })
	s, err := w.streams.Open(w.t.Context(), api.OpenRequest{Log: testLog})
	require.NoError(w.t, err)
	c := w.run(s)
	c.send(1)
	w.take(11)[0].store()
	c.read(1)
	return c
}

func TestForgottenProducerIsReplacedOnlyIfThatHidesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		forget := func(c *client, sent attempt) error {
			sent.fail(api.ErrUnknownProducer)
			return c.end()
		}
		w.change(func(s *state) { s.losses = []api.LostRange{{From: 90, To: 100}} }) // before the stream
		c := w.runAnonymous()
		c.send(2)
		require.NotEmpty(t, resumeOf(forget(c, w.take(12)[0])))
		require.EqualValues(t, 1, c.lastStored())

		c = w.runAnonymous()
		c.send(2)
		w.take(12)[0].fail(api.ErrUncertain)
		err := forget(c, w.awaitResend(12))
		require.ErrorIs(t, err, api.ErrUncertain)
		require.Empty(t, resumeOf(err))

		c = w.runAnonymous()
		w.change(func(s *state) { s.losses = []api.LostRange{{From: 100, To: 112}} })
		c.send(2)
		err = forget(c, w.take(12)[0])
		require.True(t, errs.Has[*api.DataLossError](err), "%v", err)
		require.Empty(t, resumeOf(err))
	})
}

func TestAnonymousStreamResumesAtANodeThatIsStarting(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		session := w.runAnonymous().stream.session
		w.fail(callTail, api.ErrUnavailable)
		w.change(func(s *state) { s.incarnation = 0 })
		time.AfterFunc(time.Second, func() {
			w.change(func(s *state) { s.incarnation = 1 })
			w.fail(callTail, nil)
		})
		_, err := w.streams.Resume(t.Context(), session, "")
		require.NoError(t, err)
	})
}

func TestAnonymousStreamReportsTheClientsSequences(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.runAnonymous()
		c.send(2)
		w.take(12)[0].fail(&api.SequenceError{Have: 12, Last: 7})
		require.Equal(t, &api.SequenceError{Have: 2, Last: 0}, c.end())
	})
}

// Clients carry a session's text between releases, so the bytes here must never change.
func TestAnonymousSessionText(t *testing.T) {
	east := newStreamSet(streamSetConfig{Cluster: "east"})
	session := streamSession{
		Claim: logservice.Claim{Log: 7, Generation: 2, Producer: 3, Epoch: 4}, incarnation: 5, first: 9, raisedAt: 6,
		anonymous: true, offset: -8, borrowedAt: 10,
	}
	stored := []byte{2, 0xaa, 0xcc, 0xcf, 0xbe, 0x3, 7, 2, 3, 4, 5, 9, 6, 0xf8, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 10}
	text := base64.RawURLEncoding.EncodeToString
	require.Equal(t, text(stored), east.encode(session))
	decoded, err := east.Decode(text(stored))
	require.NoError(t, err)
	require.Equal(t, session, decoded)
	for length := range stored {
		_, err := east.Decode(text(stored[:length]))
		require.ErrorIs(t, err, api.ErrInvalid)
	}
}
