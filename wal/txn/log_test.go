package txn

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// testLog has one entry in each batch, from LSN 1 on.
type testLog struct {
	batches []fragment.Batch
	lost    map[fragment.LSN]bool
	state   *fragment.TxnState
}

// newLog builds a log from a word for each entry. "-" is in no transaction, and "a" is in that of producer a.
// "a+" is its commit marker, and "a!" its abort marker. An entry whose word ends in "?" is lost.
func newLog(t *testing.T, script string) *testLog {
	l := &testLog{lost: map[fragment.LSN]bool{}}
	for i, word := range strings.Fields(script) {
		lsn := fragment.LSN(i + 1)
		word, l.lost[lsn] = strings.CutSuffix(word, "?")
		producer := int64(word[0])
		open, isOpen := l.state.Find(producer)

		var builder fragment.BatchBuilder
		require.NoError(t, builder.Add(nil, []byte(word)))
		b := builder.Finish(fragment.BatchMeta{})
		switch {
		case word == "-":
		case len(word) > 1:
			commit := word[1] == '+'
			b = MarkerInfo{ID: ID{Producer: producer, Serial: uint64(open.First)}}.Marker(open.First, commit, 0)
			l.state = l.state.End(open.First, lsn, commit)
		case isOpen:
			b.SetTxn(open.First)
		default:
			b.SetTxn(lsn)
			l.state = l.state.Begin(fragment.OpenTxn{First: lsn, Producer: producer})
		}
		b.Stamp(fragment.Stamp{Log: 1, Attachment: 1, Epoch: 1, From: lsn, Time: 1})
		l.batches = append(l.batches, b)
	}
	return l
}

func (l *testLog) tail() fragment.LSN { return fragment.LSN(len(l.batches)) + 1 }

func lossAt(lsn fragment.LSN) *api.DataLossError {
	return &api.DataLossError{Log: 1, From: lsn, To: lsn + 1, Object: "the lost object"}
}

func (l *testLog) read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	return &stream{log: l, next: fragment.LSN(r.Value), to: r.To, markers: r.Uncommitted}, nil
}

type stream struct {
	log      *testLog
	next, to fragment.LSN
	markers  bool
	closed   bool
}

func (s *stream) Position() fragment.LSN { return s.next }

func (s *stream) Close() error {
	s.closed = true
	return nil
}

func (s *stream) Next(context.Context) (api.Chunk, error) {
	for s.next < s.to {
		lsn := s.next
		s.next++
		if s.log.lost[lsn] {
			return api.Chunk{}, lossAt(lsn)
		}
		if b := s.log.batches[lsn-1]; s.markers || !b.Marker() {
			return api.Chunk{Batches: []fragment.Batch{b}, From: lsn, To: lsn + 1}, nil
		}
	}
	return api.Chunk{}, io.EOF
}
