package logcall

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// writer answers each append with the next of its errors, and then repeats the last.
type writer struct {
	servicetest.Stub
	answers []error
	delay   time.Duration

	appends []api.AppendRequest
	opened  fragment.ProducerID
	closed  chan fragment.ProducerID
}

func newWriter(answers ...error) *writer {
	return &writer{answers: answers, closed: make(chan fragment.ProducerID, 10)}
}

func (w *writer) Append(_ context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	err := w.answers[min(len(w.appends), len(w.answers)-1)]
	w.appends = append(w.appends, r)
	time.AfterFunc(w.delay, func() { done(api.Ack{From: 5, To: 6}, err) })
	return nil
}

func (w *writer) OpenProducer(context.Context, api.OpenRequest) (api.Opened, error) {
	w.opened++
	return api.Opened{ID: w.opened, Epoch: 1, Last: 41, Closable: true}, nil
}

func (w *writer) CloseProducer(_ context.Context, _ fragment.LogID, id fragment.ProducerID, _ fragment.ProducerEpoch) error {
	w.closed <- id
	return nil
}

var (
	request = Request{Log: 7, Entries: []fragment.Entry{{Data: []byte("entry")}}}
	meta    = fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1}
)

func TestSendSaysWhetherTheBatchMayBeStored(t *testing.T) {
	busy, fenced := &api.BusyError{What: "quota"}, &api.FencedError{}
	passed := &api.TailError{Want: 5, Tail: 6}
	for name, c := range map[string]struct {
		answers []error
		want    error
	}{
		"stored after a take-over":         {[]error{api.ErrMoved, api.ErrUncertain, nil}, nil},
		"refused":                          {[]error{fenced}, fenced},
		"busy":                             {[]error{busy}, busy},
		"busy after a doubt":               {[]error{api.ErrUncertain, busy, nil}, nil},
		"refused after a doubt":            {[]error{api.ErrUncertain, fenced}, api.ErrUncertain},
		"the tail has passed":              {[]error{api.ErrUncertain, passed}, passed},
		"the tail has not come that far":   {[]error{api.ErrUncertain, &api.TailError{Want: 5, Tail: 4}}, api.ErrUncertain},
		"the log is deleted after a doubt": {[]error{api.ErrUncertain, api.ErrDeleted}, api.ErrDeleted},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWriter(c.answers...)
				_, err := Send(t.Context(), w, request, meta, fragment.Limits{})
				require.ErrorIs(t, err, c.want)
				require.Len(t, w.appends, len(c.answers))
				for _, again := range w.appends {
					require.Equal(t, w.appends[0].Batch.Bytes(), again.Batch.Bytes())
				}
			})
		})
	}
}

func TestAnOversizedBatchIsSentOnlyAsARepeat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lowered := fragment.Limits{EntryBytesMax: 4}
		w := newWriter(nil, &api.TailError{Want: NoTail, Tail: 6})
		ack, err := Send(t.Context(), w, request, meta, lowered)
		require.NoError(t, err, "it was stored before the limit was lowered")
		require.EqualValues(t, 5, ack.From)
		require.Equal(t, NoTail, w.appends[0].IfTail)

		_, err = Send(t.Context(), w, request, meta, lowered)
		require.Equal(t, &fragment.LimitError{What: "entry bytes", Limit: 4, Value: 5}, err)
	})
}

func TestOnceReplacesAForgottenProducer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWriter(api.ErrUnknownProducer, nil)
		_, err := Once(t.Context(), w, request)
		require.NoError(t, err)
		require.EqualValues(t, 2, w.appends[1].Batch.Producer())
		require.EqualValues(t, 42, w.appends[1].Batch.FirstSeq())
		require.Len(t, w.closed, 2)
	})
}

// The producer's next borrower would use the same sequence numbers.
func TestOnceKeepsItsProducerWhileTheBatchIsUnanswered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWriter(nil)
		w.delay = appendTimeout + time.Second
		_, err := Once(t.Context(), w, request)
		require.ErrorIs(t, err, api.ErrUncertain)
		require.Empty(t, w.closed)

		time.Sleep(time.Second)
		synctest.Wait()
		require.Len(t, w.closed, 1)
	})
}
