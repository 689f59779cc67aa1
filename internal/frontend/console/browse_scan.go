package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// Logs can be read only forward, so a range is read in parts, from the end that the page begins at.
// The parts grow, because records may be huge and matches may be rare.
const (
	partMin    = 16
	partMax    = 1 << 40
	partGrowth = 4
)

// browseScanner is one worker of a search.
type browseScanner struct {
	*browsing
	filter   *filter.Filter
	step     context.Context // ends when the time for scanning is over
	advanced bool
	scanned  uint64
}

func (w *browseScanner) timedOut() bool { return w.advanced && w.step.Err() != nil }

// scan offers a range's matches to the page, and returns what it had no time for.
func (w *browseScanner) scan(ctx context.Context, r BrowseRange) ([]BrowseRange, error) {
	for size := fragment.LSN(partMin); !r.empty() && !w.timedOut(); size = min(size*partGrowth, partMax) {
		if err := w.narrow(ctx, &r); err != nil || r.empty() {
			w.advanced = true
			return nil, err
		}
		part, n := r, min(size, r.To-r.From)
		if w.Backward {
			part.From, r.To = r.To-n, r.To-n
		} else {
			part.To, r.From = r.From+n, r.From+n
		}
		for !part.empty() {
			if err := w.skipMissing(&part, w.read(ctx, &part)); err != nil {
				return nil, err
			}
			w.advanced = true
			if w.timedOut() {
				return []BrowseRange{part, r}, nil
			}
		}
	}
	return []BrowseRange{r}, nil
}

// narrow drops the LSNs beyond the cutoff. The indexes usually tell those, so most partitions of a large topic are never read.
func (w *browseScanner) narrow(ctx context.Context, r *BrowseRange) error {
	cutoff := w.page.cutoff()
	if cutoff == nil {
		return nil
	}
	lsn, err := w.lsnAt(ctx, r.Partition, *cutoff)
	if w.Backward {
		r.From = max(r.From, lsn)
	} else {
		r.To = min(r.To, lsn)
	}
	return err
}

// skipMissing moves r past the records that err reports as trimmed or lost, and tells the page. It returns any other error.
func (w *browseScanner) skipMissing(r *BrowseRange, err error) error {
	gap := BrowseGap{BrowseRange: *r}
	if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok && trimmed.First > r.From {
		gap.To = min(r.To, trimmed.First)
	} else if lost, ok := errors.AsType[*api.DataLossError](err); ok && lost.To > r.From {
		gap.To, gap.Lost = min(r.To, lost.To), true
	} else {
		return err
	}
	w.page.addGap(gap)
	r.From = gap.To
	return nil
}

// read advances r.From to r.To, unless the time is over first.
func (w *browseScanner) read(ctx context.Context, r *BrowseRange) error {
	scan, err := filter.Open(ctx, w.logs, api.FilterRequest{
		ReadRequest: api.ReadRequest{Log: w.partitions[r.Partition], From: api.FromLSN, Value: uint64(r.From), To: r.To},
	})
	if err != nil {
		return err
	}
	defer scan.Release()
	defer w.filter.Release()
	scan.SetQuota(w.quota)
	core := w.quota.Core()
	defer core.Release()
	for !r.empty() {
		entries, err := scan.Next(ctx)
		if err == io.EOF {
			return fmt.Errorf("%w: this node cannot read offset %d yet", api.ErrUnavailable, r.From-1)
		} else if err != nil {
			return err
		}
		if err := core.Take(ctx); err != nil {
			return err
		}
		for _, e := range entries.Matches {
			if err := w.examine(r.Partition, e); err != nil {
				return err
			}
			r.From = e.LSN + 1
			w.advanced = true
			if w.timedOut() {
				return nil
			}
		}
		core.Release()
		r.From = entries.Next
		w.advanced = true
		if w.timedOut() {
			return nil
		}
	}
	return nil
}

func (w *browseScanner) examine(partition int, e api.Match) error {
	if largevalue.IsChunk(e.Headers) {
		return nil
	}
	w.scanned++
	if w.Key != nil {
		if key, ok := e.Key(); !ok || !bytes.Equal(key, w.Key) {
			return nil
		}
	}
	matched, err := w.filter.Match(e)
	if matched {
		w.page.offer(partition, e)
	}
	return err
}
