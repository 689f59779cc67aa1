package filter

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// backwardState is what a Scan with api.ReadRequest.Backward has in addition.
type backwardState struct {
	entries api.Reversed // of the open batch
	from    fragment.LSN // of the open batch; 0: none is open

	// As in api.Chunk. A source that is opened again does not know them.
	openTransaction, tailUnconfirmed bool
}

// fillBackward is fill for a backward scan.
func (s *Scan) fillBackward(ctx context.Context) error {
	b := &s.backward
	size, workEnd := 0, s.filter.Work()+StepWork
	for s.at > s.chunk.From && s.left > 0 && s.filter.Work() < workEnd && len(s.matches) < pageMatches {
		if b.from == 0 {
			if err := s.openLastBatch(ctx); err != nil {
				return err
			}
			continue
		}
		m := b.entries.Last()
		if m == nil {
			s.at = b.from
			b.from = 0
			continue
		}
		s.at = m.LSN + 1
		if size > 0 && size+sizeOf(m.Entry) > pageBytes {
			break
		}
		matched, err := s.match(*m)
		if err != nil {
			return err
		}
		s.at = m.LSN
		if matched {
			s.left--
		} else if largevalue.IsChunk(m.Headers) {
			s.values.passedChunks = true
		}
		if matched && !s.countOnly {
			s.matches = append(s.matches, *m)
			size += sizeOf(m.Entry)
		}
		b.entries.Drop()
	}
	return nil
}

// openLastBatch opens the last of the chunk's batches, which ends at the scan's position.
func (s *Scan) openLastBatch(ctx context.Context) error {
	last := len(s.chunk.Batches) - 1
	if last < 0 {
		return s.lostFrom(s.chunk.From, errLeftOut)
	}
	b := s.chunk.Batches[last]
	if b.To() < s.at {
		return s.lostFrom(max(b.To(), s.chunk.From), errLeftOut)
	}
	s.backward.entries.Clear() // the turn is for one batch
	if err := s.core.TakeFor(ctx, &s.turn, b); err != nil {
		return err
	}
	s.chunk.Batches = s.chunk.Batches[:last]
	from := min(max(b.From(), s.chunk.From), s.at)
	if err := b.Verify(s.request.Log); err != nil {
		return s.lostFrom(from, err)
	}
	entries, err := b.Entries()
	if err != nil {
		return s.lostFrom(from, err)
	}
	s.noteOpened(b)
	s.backward.from = from
	intactTo, err := s.backward.entries.Reset(entries, from, s.at)
	if err != nil {
		return s.lostFrom(intactTo, err)
	}
	return nil
}

func (s *Scan) lostFrom(from fragment.LSN, err error) error {
	return &api.DataLossError{Log: s.request.Log, From: from, To: s.at, Err: err}
}
