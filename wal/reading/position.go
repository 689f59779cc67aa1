package reading

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// Position finds the LSN that a read starts at, by the log's tail.
func (s *Service) Position(ctx context.Context, l *Log, r api.ReadRequest, tail fragment.LSN) (lsn fragment.LSN, err error) {
	err = s.withLog(l, func(m *fsm.Log) error {
		lsn, err = s.position(ctx, l, m, r, tail)
		return err
	})
	return lsn, err
}

func (s *Service) position(ctx context.Context, l *Log, m *fsm.Log, r api.ReadRequest, tail fragment.LSN) (fragment.LSN, error) {
	first := m.Start()
	tail = max(tail, m.First) // trimmed meanwhile
	switch r.From {
	case api.FromEarliest:
		return first, nil
	case api.FromTail:
		if !r.Uncommitted {
			if err := s.AwaitOrphans(ctx, l); err != nil {
				return 0, err
			}
			tail = l.Stable(m, tail)
		}
		return tail, nil
	case api.FromLSN:
		lsn := fragment.LSN(r.Value)
		switch {
		case lsn == 0:
			return 0, fmt.Errorf("%w: LSN 0: the first is 1", api.ErrInvalid)
		case lsn < first:
			return 0, &api.TrimmedError{LSN: lsn, First: first}
		case lsn > tail:
			return 0, &api.BeyondTailError{LSN: lsn, Tail: tail}
		}
		return lsn, nil
	case api.FromLast:
		if !r.Uncommitted && s.MaySkip(l, m) {
			return s.lastCommitted(ctx, l, m, r, tail)
		}
		if dense := uint64(tail - m.First); m.Base != nil && r.Value > dense {
			lsn, err := s.baseOf(l, m, r.Memory).Last(ctx, r.Value-dense)
			return max(lsn, first), err
		}
		return tail - fragment.LSN(min(r.Value, uint64(tail-first))), nil
	case api.FromTime:
		lsn, err := s.atTime(ctx, l, m.First, tail, r.Time)
		if err == nil && lsn == m.First && m.Base != nil {
			lsn, err = s.cleanedAtTime(ctx, l, m, r)
		}
		return max(lsn, first), err
	}
	return 0, fmt.Errorf("%w: position %d", api.ErrInvalid, r.From)
}

// Reach finds out whether the log reaches lsn, up to which a client may have read at another node. That
// can be beyond the writer's tail: if the response to a create is lost, a node that reads the bucket still
// finds the fragment.
func (s *Service) Reach(ctx context.Context, l *Log, lsn fragment.LSN) error {
	began := time.Now()
	switch err := s.Newest(ctx, l); {
	case errs.Has[*noJournalsError](err):
		return s.awaitUploadOf(ctx, l, lsn, err)
	case err != nil:
		return err
	}
	l.mu.Lock()
	durable, home := l.durable, l.chain != nil
	l.mu.Unlock()
	switch {
	case lsn <= durable:
		return nil
	case !home:
		st, err := s.confirmedThere(ctx, l)
		if st.Chain != nil && st.Chain.Kind != fsm.KindJournal { // the bucket has no more than its writer
			_, err = s.newestInBucket(ctx, l, st, began)
		}
		return err
	}
	return s.AwaitLanded(ctx, l, lsn)
}

// AwaitLanded waits until a log that this node writes is durable up to lsn. It returns at once if the
// writer has not assigned that many LSNs.
func (s *Service) AwaitLanded(ctx context.Context, l *Log, lsn fragment.LSN) error {
	if lsn > l.writer.Assigned() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	err := s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool { return durable >= lsn })
	if err != nil && ctx.Err() != nil {
		return chains.StoreError(err, "wait for LSN %d of log %q, which is on its way", lsn, l.name)
	}
	return err
}

// atTime returns the first entry of [lo, hi) that was appended at t or later, or hi if there is none.
// Times never decrease within a log, so it does a binary search in the indexes, and reads one slice at the
// end. If the log is trimmed meanwhile, it searches what is left.
func (s *Service) atTime(ctx context.Context, l *Log, lo, hi fragment.LSN, t fragment.Micros) (lsn fragment.LSN, err error) {
	for {
		lo, hi = l.recentAtTime(lo, hi, t)
		err = s.meta.RetryStale(ctx, func() error {
			lsn, err = s.searchTime(ctx, l, lo, hi, t)
			return err
		})
		trimmed, ok := errors.AsType[*api.TrimmedError](err)
		if !ok {
			return lsn, err
		}
		lo = trimmed.First
	}
}

func (s *Service) searchTime(ctx context.Context, l *Log, lo, hi fragment.LSN, t fragment.Micros) (fragment.LSN, error) {
	for lo < hi {
		mid := lo + (hi-lo)/2
		at, rows, err := s.rows(ctx, l, mid, 1)
		if err != nil {
			return 0, err
		}
		if len(rows) == 0 {
			return 0, fmt.Errorf("%w: LSN %d of log %d is not to be found", api.ErrUnavailable, mid, l.id)
		}
		switch row := rows[0]; {
		case row.Lost:
			// The first slice after the loss decides on which side t lies. If that slice is not earlier than t, the
			// lost range may hold t. The read then starts there, and reports the loss.
			end, later, err := s.behindLoss(ctx, l, row.End(), hi, t)
			if err != nil {
				return 0, err
			}
			if later {
				hi = max(lo, row.First)
			} else {
				lo = end
			}
		case row.TimeMax < t:
			lo = row.End()
		case row.TimeMin >= t:
			hi = max(lo, row.First)
		default:
			slice, err := s.readSlice(ctx, at, row)
			if err != nil {
				return 0, chains.StoreError(err, "read log %d at LSN %d", l.id, row.First)
			}
			// Damage behind the last earlier batch may hold t, so it is not skipped.
			for _, b := range slice.Batches {
				if b.Time() < t {
					lo = max(lo, b.To())
				} else if b.FirstTime() < t {
					lsn, err := s.sparseAtTime(ctx, l, b, origin{log: at.attachment.Log, key: at.key}, t)
					if err != nil {
						return 0, err
					}
					lo = max(lo, lsn)
				}
			}
			if lo < row.End() {
				return min(max(lo, row.First), hi), nil
			}
			lo = min(row.End(), hi) // the row's later entries lie beyond a fork point
		}
	}
	return lo, nil
}

// behindLoss finds the first slice from lsn on that is not lost, and reports whether it begins at t or
// later. If there is none before hi, later is true.
func (s *Service) behindLoss(ctx context.Context, l *Log, lsn, hi fragment.LSN, t fragment.Micros) (end fragment.LSN, later bool, err error) {
	for lsn < hi {
		_, rows, err := s.rows(ctx, l, lsn, 1)
		if err != nil {
			return 0, false, err
		}
		if len(rows) == 0 {
			break
		}
		if !rows[0].Lost {
			return lsn, rows[0].TimeMin >= t, nil
		}
		lsn = rows[0].End()
	}
	return lsn, true, nil
}
