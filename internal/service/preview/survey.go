package preview

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// patienceMax bounds a survey. It is below the time limit of the console's calls.
	patienceMax = 20 * time.Second
	// logsAtOnce is how many partitions are examined together; each may wait for the store or its writer.
	logsAtOnce = 64
	// rowsAtOnce is how many rows of an index are asked for together.
	rowsAtOnce = 4096
)

var errLost = errors.New("entries are lost, and their number, times and sizes with them")

// part is what a change releases of one log: the LSNs from its start to end.
type part struct {
	log         *fsm.Log
	entries     acknowledged
	cursors     []api.Cursor
	cursorsErr  error // why the cursors are unknown
	mayHaveGaps bool  // some LSNs may be transaction markers, aborted, or skipped by an import

	end     fragment.LSN // 0: unknown
	bytes   uint64
	unknown error // why the entries cannot be counted; set if end is 0
}

// endFunc returns the end of what a change releases of a log.
type endFunc func(context.Context, *part) (fragment.LSN, error)

// patience returns how long a survey may take, so that its answer arrives before the caller's deadline.
func patience(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(patienceMax, time.Until(deadline)/5*4)
	}
	return patienceMax
}

// survey counts what a change releases of all logs, and who has not read that.
func (s *Service) survey(ctx context.Context, t target, endOf endFunc) *logv1.PreviewChangeResponse {
	wait := patience(ctx)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var transactions bool
	s.Meta.View(func(m *fsm.State) { transactions = m.UsesTransactions() })
	parts := make([]*part, len(t.logs))
	for i, l := range t.logs {
		parts[i] = &part{log: l, entries: acknowledged{Router: s.Router, local: t.local}, mayHaveGaps: transactions || l.Import != nil}
	}

	var groups []group
	var groupsErr error
	var asking sync.WaitGroup
	asking.Go(func() { groups, groupsErr = s.groupsOf(ctx, t.logs[0]) })
	cursorsErr := s.addCursors(ctx, parts, wait/2) // the logs get the rest of the time

	var g errgroup.Group
	g.SetLimit(logsAtOnce)
	for _, p := range parts {
		g.Go(func() error {
			s.examine(ctx, p, endOf)
			return nil
		})
	}
	_ = g.Wait() // each part keeps its error
	asking.Wait()

	answer := total(parts)
	addUnread(ctx, answer, parts, groups, errors.Join(groupsErr, cursorsErr))
	return answer
}

// examine fills in a part. It begins again if retention or the cleaner overtakes it.
func (s *Service) examine(ctx context.Context, p *part, endOf endFunc) {
	const tries = 3
	for range tries {
		p.end = 0
		p.bytes = 0
		p.unknown = nil
		end, err := endOf(ctx, p)
		if err == nil {
			p.end = max(end, p.log.Start())
			err = p.measure(ctx)
		}
		if err == nil {
			return
		}
		p.unknown = err
		if !errs.Has[*api.TrimmedError](err) {
			return
		}
		current, err := s.log(p.log.ID)
		if err != nil {
			return
		}
		p.log = current
	}
}

// measure adds up the stored bytes. Like wpd du, it assumes entries of equal size in a slice that goes in part.
func (p *part) measure(ctx context.Context) error {
	for at := p.log.Start(); at < p.end; {
		rows, err := p.entries.Rows(ctx, p.log.ID, at, rowsAtOnce)
		if err != nil {
			return err
		}
		for i, row := range rows {
			if at == p.end || i > 0 && row.First != at {
				break // the next lookup says what lies in between
			}
			if row.Lost {
				return errLost
			}
			end := min(row.End(), p.end)
			share := float64(end-at) / float64(row.Count)
			p.bytes += max(uint64(share*float64(row.Length)), 1)
			at = end
		}
	}
	return nil
}

// count returns how many of the released entries lie at or after an LSN. Only the whole of a cleaned part has a known count.
func (p *part) count(from fragment.LSN) (entries uint64, atMost bool) {
	from = max(from, p.log.Start())
	if from >= p.end {
		return 0, false
	}
	base := p.log.Base
	if base == nil || from >= base.To {
		return uint64(p.end - from), p.mayHaveGaps
	}
	cleanedEnd := min(p.end, base.To)
	whole := from == base.From && cleanedEnd == base.To
	gapsBeyond := p.mayHaveGaps && p.end > cleanedEnd
	return min(base.Entries, uint64(cleanedEnd-from)) + uint64(p.end-cleanedEnd), !whole || gapsBeyond
}

// total returns the figures of all parts together.
func total(parts []*part) *logv1.PreviewChangeResponse {
	answer := nothing()
	var unknown []*part
	for _, p := range parts {
		if p.unknown != nil {
			unknown = append(unknown, p)
			continue
		}
		entries, atMost := p.count(0)
		*answer.Entries += entries
		*answer.Bytes += p.bytes
		answer.AtMost = answer.AtMost || atMost
	}
	if len(unknown) == 0 {
		return answer
	}
	why := fmt.Sprintf("log %s: %v", unknown[0].log.Name, unknown[0].unknown)
	if len(parts) > 1 {
		why = fmt.Sprintf("%d of %d partitions could not be examined, among them %s", len(unknown), len(parts), why)
	}
	return &logv1.PreviewChangeResponse{Unknown: valid(why)}
}
