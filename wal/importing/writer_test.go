package importing_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

// flakyLog is one importing log behind a connection that loses batches and answers.
type flakyLog struct {
	importing.Service
	t *testing.T

	mu      sync.Mutex
	random  *rand.Rand
	fail    func() (stored bool, err error) // nil: nothing fails
	tail    fragment.LSN
	batches []fragment.Batch
	faults  int

	unanswered []fragment.Batch // an answer covers the batches before it too
	peak       int              // their bytes, if all have one size
}

func (l *flakyLog) Open(context.Context, fragment.LogID) (importing.Opened, error) {
	return importing.Opened{Importer: 7, Tail: l.tail}, nil
}

func (l *flakyLog) Append(_ context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, err := new(fragment.Intake).OpenImport(r.Batch.Bytes(), r.Log)
	if err != nil {
		l.t.Error(err)
		return err
	}
	stored, delay := true, time.Millisecond
	if l.fail != nil { // then answers also overtake each other
		stored, err = l.fail()
		delay *= time.Duration(1 + l.random.IntN(20))
	}
	switch {
	case !stored, b.To() <= l.tail:
	case b.From() != l.tail:
		err = &api.TailError{Want: b.From(), Tail: l.tail}
	default:
		b.Stamp(fragment.Stamp{Log: r.Log, Attachment: 1, Epoch: 1, From: b.From(), Time: b.Time()}) // as a node in this process does
		l.tail = b.To()
		l.batches = append(l.batches, b)
	}
	l.unanswered = append(l.unanswered, b)
	l.peak = max(l.peak, len(l.unanswered)*b.Len())
	time.AfterFunc(delay, func() {
		l.mu.Lock()
		l.unanswered = slices.DeleteFunc(l.unanswered, func(x fragment.Batch) bool { return x.To() <= b.To() })
		l.mu.Unlock()
		done(api.Ack{From: b.From(), To: b.To()}, err)
	})
	return nil
}

func openFlaky(t *testing.T, tail fragment.LSN) (*flakyLog, *importing.Sender, *importing.Writer) {
	l := &flakyLog{t: t, tail: tail, random: rand.New(rand.NewPCG(1, 2))}
	sender := importing.NewSender(l, fragment.ImportBytesMax)
	t.Cleanup(func() {
		sender.Close()
		time.Sleep(time.Second) // for the answers that are still to come
	})
	w, err := sender.Open(t.Context(), 1)
	require.NoError(t, err)
	return l, sender, w
}

func denseBatch(t *testing.T, from fragment.LSN, entries, bytes int) fragment.Batch {
	var builder fragment.BatchBuilder
	for i := range entries {
		require.NoError(t, builder.Add(nil, append(fmt.Append(nil, from+fragment.LSN(i)), make([]byte, bytes)...)))
	}
	b := builder.Finish(fragment.BatchMeta{})
	b.Stamp(fragment.Stamp{From: from, Time: fragment.Micros(from)})
	return b
}

func TestWriterSendsAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, _, w := openFlaky(t, 1)
		l.fail = func() (bool, error) {
			if l.random.IntN(10) > 0 {
				return true, nil
			}
			l.faults++
			return l.random.IntN(2) == 0, []error{api.ErrMoved, api.ErrUncertain, api.ErrUnavailable}[l.random.IntN(3)]
		}
		const batches = 100
		for range batches {
			require.NoError(t, w.Append(t.Context(), denseBatch(t, w.Next(), 2, 0)))
			w.Skip(w.Next() + 3)
		}
		require.NoError(t, w.Flush(t.Context()))
		require.Greater(t, l.faults, 10)
		require.Len(t, l.batches, 2*batches)
		require.Equal(t, []fragment.LSN{501, 501}, []fragment.LSN{l.tail, w.Acknowledged()})
	})
}

func TestWriterFillsItsBudgetAndNoMore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, _, w := openFlaky(t, 1)
		for range 40 {
			require.NoError(t, w.Append(t.Context(), denseBatch(t, w.Next(), 1, 1_000_000)))
		}
		require.NoError(t, w.Flush(t.Context()))
		require.Greater(t, l.peak, fragment.ImportBytesMax-1_100_000)
		require.LessOrEqual(t, l.peak, fragment.ImportBytesMax)
	})
}

func TestWriterEnds(t *testing.T) {
	for _, cause := range []error{&api.FencedError{What: "importer"}, api.ErrUnavailable, api.ErrClosed} {
		bubble.Test(t, func(t *testing.T) {
			l, sender, w := openFlaky(t, 1)
			l.fail = func() (bool, error) { return false, cause }
			require.NoError(t, w.Append(t.Context(), denseBatch(t, 1, 1, 0)))
			if cause == api.ErrClosed {
				sender.Close()
			}
			require.ErrorIs(t, w.Flush(t.Context()), cause)
			require.ErrorIs(t, w.Append(t.Context(), denseBatch(t, 2, 1, 0)), cause)
		})
	}
}

func TestWriterRemembersAnUnknownOutcome(t *testing.T) {
	for _, first := range []error{api.ErrUncertain, api.ErrUnavailable} {
		bubble.Test(t, func(t *testing.T) {
			l, _, w := openFlaky(t, 1)
			l.fail = func() (bool, error) {
				if l.faults++; l.faults == 1 {
					return first == api.ErrUncertain, first
				}
				return false, api.ErrUnauthenticated
			}
			require.NoError(t, w.Append(t.Context(), denseBatch(t, 1, 1, 0)))
			err := w.Flush(t.Context())
			require.ErrorIs(t, err, api.ErrUnauthenticated)
			require.Equal(t, l.tail > 1, errors.Is(err, api.ErrUncertain), "%v", err)
		})
	}
}

func TestWriterResumesInsideABatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, _, w := openFlaky(t, 13)
		require.NoError(t, w.Append(t.Context(), denseBatch(t, 1, 9, 0)))
		require.ErrorIs(t, w.Append(t.Context(), denseBatch(t, 14, 1, 0)), api.ErrInvalid, "a gap must be named")
		require.NoError(t, w.AppendBefore(t.Context(), denseBatch(t, 10, 9, 0), 15))
		require.NoError(t, w.Flush(t.Context()))
		require.Len(t, l.batches, 1)
		part := l.batches[0]
		require.Equal(t, []any{false, fragment.LSN(15), fragment.Micros(10)}, []any{part.Sparse(), part.To(), part.Time()})
		entries, err := part.Entries()
		require.NoError(t, err)
		first, _ := entries.Next()
		require.Equal(t, "13", string(first.Data))
	})
}
