package retention

import (
	"cmp"
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// undatedMax bounds how many fragments without a usable time one search reads.
const undatedMax = 64

// byStoredTime is byAge for a log whose entries from t.oldest on have a time in the future (see
// TimeAhead). They expire by the times of their fragments. An entry in a pack, or in a
// fragment that the wrong clock has dated too, expires with the next fragment.
//
// It never runs for times in the past. There the fragment's time may be the wrong one, from a
// clock that was behind, and entries would go too early.
func (t *trimmer) byStoredTime(ctx context.Context, tail fragment.LSN) (fragment.LSN, error) {
	s := storedSearch{trimmer: t}
	if err := s.search(ctx, max(t.oldest, t.log.First), tail); err != nil {
		return 0, err
	}
	t.oldestTime = cmp.Or(s.due, t.cutoff)
	return t.oldest, nil
}

// storedSearch raises oldest to the end of the last expired fragment.
type storedSearch struct {
	*trimmer
	due     fragment.Micros // time of the earliest fragment found that has not expired; 0: none
	undated int
}

func (s *storedSearch) search(ctx context.Context, lo, hi fragment.LSN) error {
	for lo < hi && s.undated < undatedMax {
		mid := lo + (hi-lo)/2
		row, found, err := s.fragmentRow(ctx, mid, hi)
		if err != nil {
			return err
		}
		if !found {
			hi = mid
			continue
		}
		stored, err := s.logs.StoredAt(ctx, s.log.ID, max(mid, row.First))
		switch end := min(row.End(), hi); {
		case err != nil:
			return err
		case stored == 0 || TimeAhead(stored, s.now): // either side may hold the answer
			s.undated++
			if err := s.search(ctx, end, hi); err != nil || s.oldest > mid {
				return err
			}
		case stored < s.cutoff:
			s.oldest, lo = end, end
			continue
		default:
			s.due = min(cmp.Or(s.due, stored), stored)
		}
		hi = min(mid, row.First)
	}
	return nil
}

// fragmentRow returns the first row with entries of [from, to) that is in a fragment.
func (t *trimmer) fragmentRow(ctx context.Context, from, to fragment.LSN) (_ fragment.Row, found bool, err error) {
	for most := 1; from < to; most = rowsAtOnce {
		rows, err := t.rows(ctx, from, most)
		if err != nil {
			return fragment.Row{}, false, err
		}
		if i := slices.IndexFunc(rows, func(r fragment.Row) bool { return !r.Lost && r.Job.IsZero() }); i >= 0 {
			return rows[i], rows[i].First < to, nil
		}
		from = rows[len(rows)-1].End()
	}
	return fragment.Row{}, false, nil
}
