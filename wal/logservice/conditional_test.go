package logservice

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// conditional returns an append that expects the tail 5.
func conditional(id string, texts ...string) Conditional {
	r := Conditional{Name: "orders", IfTail: 5, ID: id}
	for _, text := range texts {
		r.Entries = append(r.Entries, fragment.Entry{Data: []byte(text)})
	}
	return r
}

func TestConditionalCheck(t *testing.T) {
	require.NoError(t, conditional(strings.Repeat("x", idBytesMax), "a").Check())
	for says, spoil := range map[string]func(*Conditional){
		"names no log":          func(r *Conditional) { r.Name = "" },
		"has no entries":        func(r *Conditional) { r.Entries = nil },
		"no expected tail":      func(r *Conditional) { r.IfTail = 0 },
		`id ""`:                 func(r *Conditional) { r.ID = "" },
		`id "xxx`:               func(r *Conditional) { r.ID = strings.Repeat("x", idBytesMax+1) },
		`id "\xff"`:             func(r *Conditional) { r.ID = "\xff" },
		"entries of one append": func(r *Conditional) { r.Entries = make([]fragment.Entry, fragment.BatchEntriesMax+1) },
		"bytes of one append":   func(r *Conditional) { r.Entries[0].Data = make([]byte, bytesMax+1) },
	} {
		r := conditional("id", "a")
		spoil(&r)
		require.ErrorContains(t, r.Check(), says)
	}
}

func TestTheIDPrecedesTheListOfNulls(t *testing.T) {
	own, nulls := fragment.Header{Key: "own"}, fragment.TombstoneHeader()
	r := conditional("x", "a", "b")
	r.Entries[0].Headers = []fragment.Header{own, nulls}
	require.Equal(t, []fragment.Header{own, {Key: "wpd.id", Value: []byte("x")}, {Key: "wpd.count", Value: []byte("2")}, nulls}, r.Stored(0).Headers)
	require.Equal(t, []fragment.Header{own, nulls}, r.Entries[0].Headers, "the caller's entries are unchanged")
	require.Empty(t, r.Stored(1).Headers)
}

// storedLog is a Reader whose only chunk is one batch.
type storedLog struct {
	api.Stream
	batch fragment.Batch
	rest  []api.Chunk
}

// logOf returns a log in which r is stored, and of which compaction has left the entries at these LSNs.
func logOf(r Conditional, kept ...fragment.LSN) *storedLog {
	var b fragment.SparseBuilder
	b.Reset(r.IfTail)
	for _, lsn := range kept {
		b.Add(lsn, 99, r.Stored(int(lsn-r.IfTail)))
	}
	return &storedLog{batch: b.Finish(1, r.IfTail+fragment.LSN(len(r.Entries)), fragment.BatchMeta{})}
}

func (l *storedLog) Read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	l.rest = []api.Chunk{{Batches: []fragment.Batch{l.batch}, From: fragment.LSN(r.Value), To: r.To}}
	return l, nil
}

func (l *storedLog) Next(context.Context) (api.Chunk, error) {
	if len(l.rest) == 0 {
		return api.Chunk{}, io.EOF
	}
	chunk := l.rest[0]
	l.rest = l.rest[1:]
	return chunk, nil
}

func (*storedLog) Close() error { return nil }

func TestFindOriginalTellsARepeatFromARival(t *testing.T) {
	stored := conditional("x", "a", "b")
	find := func(r Conditional, kept ...fragment.LSN) (api.Ack, error) {
		return r.FindOriginal(t.Context(), logOf(stored, kept...), 1, 7)
	}
	for _, kept := range [][]fragment.LSN{{5, 6}, {5}} {
		ack, err := find(stored, kept...)
		require.NoError(t, err)
		require.Equal(t, api.Ack{From: 5, To: 7, Time: 99}, ack)
	}

	_, err := find(conditional("rival", "a", "b"), 5, 6)
	require.Equal(t, &api.TailError{Want: 5, Tail: 7}, err)
	_, err = find(stored, 6)
	require.Equal(t, &api.TrimmedError{LSN: 5, First: 6}, err)

	for _, texts := range [][]string{{"a", "other"}, {"a"}, {"a", "b", "c"}} {
		_, err := find(conditional("x", texts...), 5, 6)
		require.ErrorIs(t, err, api.ErrInvalid, "the id is used again for %q", texts)
	}
}

func TestAfterDoubtKeepsOnlyWhatCoversTheEarlierAttempt(t *testing.T) {
	for _, err := range []error{nil, &api.TailError{Want: 5, Tail: 6}, &api.TrimmedError{}, api.ErrLogClosed, api.ErrDeleted} {
		require.Equal(t, err, AfterDoubt(err))
	}
	for _, err := range []error{&api.TailError{Want: 5, Tail: 4}, api.ErrUnavailable, api.ErrNotFound, api.ErrNotAllowed} {
		require.ErrorIs(t, AfterDoubt(err), api.ErrUncertain)
		require.NotErrorIs(t, AfterDoubt(err), err)
	}
}
