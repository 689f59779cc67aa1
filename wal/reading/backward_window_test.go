package reading

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// wholeRanges is a log whose streams ignore OnlyEnd, as those at another node do. Each LSN is a chunk.
type wholeRanges struct {
	batch fragment.Batch // stands for each chunk's
	// onChunk may change a chunk, or fail in its place.
	onChunk func(*api.Chunk) error
	open    int
}

func newWholeRanges(bytes int) *wholeRanges {
	var b fragment.SparseBuilder
	b.Reset(1)
	b.Add(1, 1, fragment.Entry{Data: make([]byte, bytes)})
	return &wholeRanges{batch: b.Finish(7, 2, fragment.BatchMeta{}), onChunk: func(*api.Chunk) error { return nil }}
}

func (l *wholeRanges) read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	l.open++
	return &wholeRange{log: l, next: fragment.LSN(r.Value)}, nil
}

type wholeRange struct {
	log  *wholeRanges
	next fragment.LSN
}

func (s *wholeRange) Position() fragment.LSN { return s.next }

func (s *wholeRange) Close() error {
	s.log.open--
	return nil
}

func (s *wholeRange) Next(context.Context) (api.Chunk, error) {
	c := api.Chunk{Batches: []fragment.Batch{s.log.batch}, From: s.next, To: s.next + 1}
	if err := s.log.onChunk(&c); err != nil {
		return api.Chunk{}, err
	}
	s.next++
	return c, nil
}

// takeDown checks that the next chunks are those of the LSNs before w.at, down to an LSN.
func takeDown(t *testing.T, w *windows, to fragment.LSN, check func(api.Chunk)) {
	for w.at > to {
		at := w.at
		c, err := w.next(t.Context(), 0)
		require.NoError(t, err)
		require.Equal(t, [2]fragment.LSN{at - 1, at}, [2]fragment.LSN{c.From, c.To})
		check(c)
	}
}

func TestWindowHoldsBoundedBytes(t *testing.T) {
	log := newWholeRanges(500 << 10)
	w := newWindows(log.read, api.ReadRequest{}, 1, 2000)
	takeDown(t, w, 1, func(c api.Chunk) {
		if len(w.queue) > 0 {
			require.LessOrEqual(t, len(w.queue[0].parts)*c.Batches[0].Len(), heldBytesMax)
		}
		require.LessOrEqual(t, log.open, windowsMax)
	})
	_, err := w.next(t.Context(), 0)
	require.Equal(t, io.EOF, err)
	require.Zero(t, log.open)
}

// The values that were read before the cleaning would come without the tombstone that has deleted them.
func TestWindowIsReadAgainAfterATombstoneExpires(t *testing.T) {
	log := newWholeRanges(1)
	var cleaned api.CleanedPart
	log.onChunk = func(c *api.Chunk) error {
		if c.From == 5 {
			cleaned = api.CleanedPart{To: 10, DroppedTombstone: 7}
		}
		c.Cleaned = cleaned
		return nil
	}
	takeDown(t, newWindows(log.read, api.ReadRequest{}, 1, 10), 1, func(c api.Chunk) { require.NotZero(t, c.Cleaned, "LSN %d", c.From) })
}

func TestWindowsGoOnAfterOutagesAndTrims(t *testing.T) {
	log := newWholeRanges(1)
	first, away := fragment.LSN(1), true
	log.onChunk = func(c *api.Chunk) error {
		switch {
		case c.From < first:
			return &api.TrimmedError{LSN: c.From, First: first}
		case away && c.From == 4990:
			return api.ErrUnavailable
		}
		return nil
	}
	w := newWindows(log.read, api.ReadRequest{}, 1, 5000)
	_, err := w.next(t.Context(), 0)
	require.ErrorIs(t, err, api.ErrUnavailable)
	away = false
	takeDown(t, w, 4500, func(api.Chunk) {})
	first = 2000
	takeDown(t, w, first, func(api.Chunk) {})
	_, err = w.next(t.Context(), 0)
	require.Equal(t, io.EOF, err)

	_, err = newWindows(log.read, api.ReadRequest{}, 1, 1500).next(t.Context(), 0)
	require.Equal(t, &api.TrimmedError{LSN: 1500, First: first}, err)
	require.Zero(t, log.open)
}
