package export

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
)

// Once LSNs are trimmed, only the destination can tell whether it lacks rows for them. So a run that ends records the
// LSNs that are in no file's name, and need none. The records are in expiredPrefix, which every run lists anyway:
//
//	_wpd/expired/passed-FROM-TO     they were read and had no row, for example markers or entries that do not match
//	_wpd/expired/accepted-FROM-TO   they were trimmed unread, and the user has accepted the gap
const (
	passedKind   = "passed"
	acceptedKind = "accepted"
)

// ErrGap means that entries after the start of an export were trimmed before a run read them.
var ErrGap = errors.New("the export has a gap")

// ErrMissedDeletions means that tombstones expired before a run read them.
var ErrMissedDeletions = errors.New("the export may have missed deletions")

// holes are the recorded LSNs of each kind.
type holes struct{ passed, accepted ranges }

// parse adds the record of a name in expiredPrefix, and ignores other names.
func (h *holes) parse(name string) {
	kind, lsns, _ := strings.Cut(name, "-")
	var r Range
	if _, err := fmt.Sscanf(lsns, "%d-%d", &r.From, &r.To); err != nil {
		return
	}
	switch kind {
	case passedKind:
		h.passed.add(r)
	case acceptedKind:
		h.accepted.add(r)
	}
}

// passedBefore returns the passed LSNs below an LSN.
func (h *holes) passedBefore(end wpd.LSN) (below ranges) {
	for _, r := range h.passed {
		below.add(Range{r.From, min(r.To, end)})
	}
	return below
}

// unread returns r without the passed LSNs at its start.
func (h *holes) unread(r Range) Range {
	if rest := h.passed.missing(r); len(rest) > 0 {
		return Range{rest[0].From, r.To}
	}
	return Range{r.To, r.To}
}

// Finish ends a run whose last pass has succeeded. It returns ErrGap or ErrMissedDeletions if the files lack entries that
// no later run can add, unless Config.AllowIncomplete is set. Lost entries are only in the Report.
func (x *Exporter) Finish(ctx context.Context) error {
	if err := x.recordHoles(ctx); err != nil {
		return err
	}
	if err := x.checkMissed(ctx); err != nil || x.cfg.AllowIncomplete {
		return err
	}
	if gaps := x.gaps(); len(gaps) > 0 {
		return fmt.Errorf("%w: %s were trimmed, and no run has recorded that it read them", ErrGap, x.dest.layout().nameRange(gaps[0]))
	}
	return nil
}

func (x *Exporter) recordHoles(ctx context.Context) error {
	if len(x.dest.files) == 0 { // such an export has not begun, so it has no gap
		return nil
	}
	if err := x.recordPassed(ctx); err != nil || !x.cfg.AllowIncomplete {
		return err
	}
	for _, r := range x.gaps() {
		if err := x.dest.markHole(ctx, acceptedKind, r); err != nil {
			return err
		}
	}
	return nil
}

// recordPassed records the LSNs without rows at which the last read has ended.
func (x *Exporter) recordPassed(ctx context.Context) error {
	d := &x.dest
	for _, r := range d.files.missing(x.unmatched.Range) {
		if len(d.holes.passed.missing(r)) == 0 {
			continue
		}
		if err := d.markHole(ctx, passedKind, r); err != nil {
			return err
		}
		d.holes.passed.add(r)
	}
	return nil
}

func (d *destination) markHole(ctx context.Context, kind string, r Range) error {
	return d.mark(ctx, fmt.Sprintf("%s%s-%d-%d", expiredPrefix, kind, r.From, r.To))
}

// gaps returns the trimmed LSNs after the first file's start that no record accounts for.
func (x *Exporter) gaps() (gaps []Range) {
	d := &x.dest
	if len(d.files) == 0 {
		return nil
	}
	recorded := slices.Clone(d.holes.passed)
	for _, r := range d.holes.accepted {
		recorded.add(r)
	}
	for _, r := range x.trimmed {
		if r.From > d.files[0].From {
			gaps = append(gaps, recorded.missing(r)...)
		}
	}
	return gaps
}

// Finish is Exporter.Finish for all partitions. Its error names the first that fails.
func (t *TopicExporter) Finish(ctx context.Context) error {
	// A failure must not cancel the records of the other partitions.
	failures := make([]error, len(t.parts))
	err := t.each(surveysMax, func(number int, p *partition) error {
		failures[number] = p.Finish(ctx)
		return nil
	})
	for number, failure := range failures {
		if failure != nil {
			return fmt.Errorf("partition %d: %w", number, failure)
		}
	}
	return err
}
