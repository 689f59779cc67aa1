package restore

import (
	"context"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/retries"
)

// countsAtOnce is how many partitions the cluster counts at a time. It reads their entries for that.
const countsAtOnce = 16

// revisit is all that a restore does to a log that is complete already. It reports what the log has now.
func (r *restore) revisit(ctx context.Context) error {
	if err := r.eachPartition(ctx, r.findRange); err != nil {
		return err
	}
	if err := r.compareWriters(ctx); err != nil {
		return err
	}
	if err := r.bringPositions(ctx); err != nil {
		return err
	}
	for p, l := range r.logs {
		if first := min(r.report.Logs[p].First, l.End); first > l.Start() {
			r.miss(p, l.Start(), first, "they were trimmed since")
		}
	}
	if r.DryRun || len(r.report.Missing) > 0 {
		return nil
	}
	err := r.compareCounts(ctx)
	if errors.Is(err, api.ErrNotAllowed) {
		r.note("it is not known whether %s still has all entries of the run: %v", r.As, err)
		return nil
	}
	return err
}

// findRange puts a promoted log's range into the report. It refuses a log that does not end where the backup does: it may
// have been promoted by hand before it was complete. If it has grown, that cannot be told any more, so only its consumers'
// positions may still be asked for.
func (r *restore) findRange(ctx context.Context, p int) error {
	var tail fragment.LSN
	err := retries.Import.Call(ctx, func() (err error) {
		tail, err = r.targets[p].Tail(ctx, wpd.Linearizable())
		return err
	})
	wantsPositions := r.Groups != nil || r.Cursors
	switch end := r.logs[p].End; {
	case err != nil:
		return err
	case tail < end:
		return fmt.Errorf("%w: %s was promoted at LSN %d, before its restore had reached LSN %d", api.ErrExists, r.targetName(p), tail, end)
	case tail > end && !wantsPositions:
		return fmt.Errorf("%w: %s was restored from this run, and has been appended to since", api.ErrExists, r.targetName(p))
	}
	info, err := infoOf(ctx, r.targets[p])
	r.report.Logs[p].First = info.First
	r.report.Logs[p].End = tail
	return err
}

func (r *restore) miss(p int, from, to fragment.LSN, reason string) {
	r.report.Missing = append(r.report.Missing, Missing{Range: Range{Log: r.targetName(p), First: from, End: to}, Reason: reason})
}

// tally compares one partition with the run.
type tally struct {
	have, want uint64 // entries
	// unknown has the ranges that the backup has lost, which want does not count.
	unknown []Range
}

// compareCounts finds the logs that have fewer entries than the run. Nothing records that a restore has skipped a loss,
// and a log has gaps for other reasons too. The backup is read only for the logs that have gaps.
func (r *restore) compareCounts(ctx context.Context) error {
	tallies := make([]tally, len(r.logs))
	g, counting := errgroup.WithContext(ctx)
	g.SetLimit(countsAtOnce)
	for p, l := range r.logs {
		g.Go(func() (err error) {
			tallies[p].have, err = r.count(counting, p, l.Start(), l.End)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	var reads []offline.Read
	for p, l := range r.logs {
		if tallies[p].have < uint64(l.End-l.Start()) {
			reads = append(reads, l.Read(l.Start(), func(part offline.LogPart) error { return tallies[p].add(ctx, part) }))
		}
	}
	if err := r.run.Read(ctx, reads...); err != nil {
		return err
	}
	for p, t := range tallies {
		if err := r.judge(ctx, p, t); err != nil {
			return err
		}
	}
	return nil
}

// judge reports what a partition lacks.
func (r *restore) judge(ctx context.Context, p int, t tally) error {
	for _, lost := range t.unknown {
		n, err := r.count(ctx, p, lost.First, lost.End)
		if err != nil {
			return err
		}
		if n == 0 {
			r.miss(p, lost.First, lost.End, "the backup has lost them too")
		}
		t.want += n
	}
	if l := r.logs[p]; t.have < t.want {
		r.miss(p, l.Start(), l.End, fmt.Sprintf("it has %d of their %d entries; the others were skipped as lost, or cleaned since", t.have, t.want))
	}
	return nil
}

// add counts a part of the run.
func (t *tally) add(ctx context.Context, part offline.LogPart) error {
	b := part.Batch
	switch {
	case part.Lost != nil:
		if last := len(t.unknown) - 1; last >= 0 && t.unknown[last].End == part.From {
			t.unknown[last].End = part.To
		} else {
			t.unknown = append(t.unknown, Range{First: part.From, End: part.To})
		}
	case b.Len() == 0:
	case !b.Sparse():
		t.want += uint64(part.To - part.From)
	default:
		return base.Walk(ctx, b, func(lsn fragment.LSN, _ fragment.Micros, _ fragment.Entry) bool {
			if part.From <= lsn && lsn < part.To {
				t.want++
			}
			return true
		})
	}
	return nil
}

// count returns how many entries a partition has in the LSNs [from, to).
func (r *restore) count(ctx context.Context, p int, from, to fragment.LSN) (n uint64, _ error) {
	if from == to {
		return 0, nil
	}
	err := retries.Import.Call(ctx, func() error {
		reader, err := r.targets[p].Reader(ctx, wpd.From(from), wpd.To(to), wpd.AtLeast(to-1), wpd.CountOnly(), wpd.AllowIncomplete(), wpd.OnWarning(func(error) {}))
		if err != nil {
			return err
		}
		defer reader.Close() //nolint:errcheck // nothing was written
		for err == nil {
			_, err = reader.NextBatch(ctx)
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
		n = reader.Counts().Scanned
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("count the entries of %s: %w", r.targetName(p), err)
	}
	return n, nil
}
