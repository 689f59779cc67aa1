package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// Verified says what Verify found.
type Verified struct {
	Name         string         `json:"name"`
	Backups      []BackupStatus `json:"backups"`
	WALBytes     int64          `json:"wal_bytes"`
	Problems     []WALProblem   `json:"wal_problems"`
	AcceptedGaps []Gap          `json:"accepted_gaps"`
	// Restorable lists the targets on the way to the newest timeline. A span ends with its last whole record.
	Restorable []Span `json:"restorable"`
}

// WALProblem is WAL that recovery cannot pass.
type WALProblem struct {
	Timeline uint32   `json:"timeline"`
	At       Position `json:"at"`
	Problem  string   `json:"problem"`
}

// Err returns an error unless all that is stored is whole, and a backup leads to the end of the WAL.
func (v *Verified) Err() error {
	bad := 0
	for _, b := range v.Backups {
		if b.Problem != "" {
			bad++
		}
	}
	const cure = "take a new backup; wpd pg expire then removes what it replaces"
	switch n := len(v.Restorable); {
	case bad > 0 || len(v.Problems) > 0:
		return refuse(ErrGap, cure, "database %s is not whole: backups with a problem: %d, problems in the WAL: %d", v.Name, bad, len(v.Problems))
	case n == 0:
		return refuse(wpd.ErrNotFound, "wpd pg backup takes one", "database %s has no backup that leads to its newest timeline", v.Name)
	case v.Restorable[n-1].Gap:
		return refuse(ErrGap, cure, "database %s has no backup after the gap at %v", v.Name, v.Restorable[n-1].To)
	}
	return nil
}

// wholeWAL is a range of a timeline in which each record is whole and follows the one before.
type wholeWAL struct {
	from, to Position
	valid    Position  // the end of the last record; the range may end within the next
	stored   time.Time // when that record was
}

type verifier struct {
	*catalog
	*Verified
	progress func(n int64)
	whole    map[uint32][]wholeWAL
	ends     map[uint32]Position // of the timelines whose last range reaches their end
	// forks holds, by timeline, the checker of its parent's WAL at the position where it begins.
	forks map[uint32]recordChecker
}

// Verify reads all WAL and all backups of a database once. It checks wpd's checksums and PostgreSQL's, and
// that the WAL is continuous. Damage is part of the result; an error means that it could not finish.
func Verify(ctx context.Context, source Source, name string, progress func(done int64)) (*Verified, error) {
	c, err := openCatalog(ctx, source, name)
	if err != nil {
		return nil, err
	}
	var done int64
	v := &verifier{
		catalog: c, progress: func(n int64) { done += n; progress(done) },
		Verified: &Verified{Name: name, Backups: []BackupStatus{}, Problems: []WALProblem{}, AcceptedGaps: []Gap{}, Restorable: []Span{}},
		whole:    map[uint32][]wholeWAL{}, ends: map[uint32]Position{}, forks: map[uint32]recordChecker{},
	}
	damaged := map[string]error{}
	for _, b := range c.backups {
		err := c.verifyBackup(ctx, b, v.progress)
		if err != nil && !errors.Is(err, ErrGap) {
			return nil, err
		}
		damaged[b.ID] = err
	}
	for _, t := range c.timelines {
		if err := v.readTimeline(ctx, t); err != nil {
			return nil, err
		}
	}
	for _, b := range c.backups {
		err := c.checkUsable(ctx, b, damaged)
		if err != nil && !errors.Is(err, ErrGap) {
			return nil, err
		}
		v.addBackup(b, err)
	}
	return v.Verified, nil
}

// readTimeline finds the ranges of a timeline that are whole. After a problem it goes on at the next
// segment, because recovery from a later backup begins with one.
func (v *verifier) readTimeline(ctx context.Context, t *timeline) error {
	problem := func(at Position, format string, args ...any) {
		v.Problems = append(v.Problems, WALProblem{t.ID, at, fmt.Sprintf(format, args...)})
	}
	log, err := v.openLog(ctx, walLog(v.name, t.ID), t.Log)
	if errors.Is(err, ErrGap) {
		problem(t.Start, "%v", err)
		return nil
	} else if err != nil {
		return err
	}
	w := &storedWAL{timeline: t, log: log}
	var (
		size             = v.segmentSize()
		records, running = v.forks[t.ID]
		whole            = wholeWAL{from: t.Start}
		at               = t.Start
		trimmed          bool
		loss             error
	)
	endRange := func(to Position) {
		whole.to = to
		whole.valid = records.valid
		if running {
			v.whole[t.ID] = append(v.whole[t.ID], whole)
		}
		running = false
	}
	check := func(e walEntry) {
		if !running && e.start%size == 0 {
			records = newRecordChecker(size, e.start)
			whole = wholeWAL{from: e.start}
			running = true
		}
		if !running {
			return
		}
		before := records.valid
		err := v.checkEntry(t, &records, e)
		if records.valid > before {
			whole.stored = e.time
		}
		if err != nil {
			problem(records.valid, "%v", err)
			endRange(records.valid)
		}
	}
	for from := wpd.LSN(1); from < log.tail; {
		entries := log.read(ctx, from, log.tail, 0)
		from = log.tail
		for entry, err := range entries {
			if trim, ok := errors.AsType[*wpd.TrimmedError](err); ok {
				endRange(at)
				from = trim.First
				trimmed = true
				break
			}
			if errs.Has[*wpd.DataLossError](err) {
				loss = err // no problem if the receiver has stored these bytes again
				continue
			}
			if err != nil {
				return fmt.Errorf("read %s: %w", log.name, err)
			}
			e, err := w.decode(entry)
			if err != nil {
				problem(at, "%v", err)
				continue
			}
			v.WALBytes += int64(len(e.data))
			v.progress(int64(len(e.data)))
			if e.start > at {
				endRange(at)
				if !trimmed && !v.accepts(Gap{t.ID, at, e.start}) {
					problem(at, "%s", missing(at, e.start, loss))
				}
				at = e.start
			}
			if e.end() > at {
				e.data = e.data[at-e.start:] // without what earlier entries had
				e.start = at
				check(e)
				at = e.end()
			}
			trimmed, loss = false, nil
		}
	}
	switch known := v.knownEnd(t.ID); {
	case known > at && v.accepts(Gap{t.ID, at, known}):
	case known > at && !trimmed:
		problem(at, "%s", missing(at, known, loss))
	case loss != nil:
		problem(at, "the last entries are lost: %v", loss)
	case running:
		v.ends[t.ID] = at
	}
	endRange(at)
	return nil
}

func missing(from, to Position, loss error) string {
	if loss != nil {
		return fmt.Sprintf("the WAL from %v to %v is lost: %v", from, to, loss)
	}
	return fmt.Sprintf("the WAL from %v to %v is missing", from, to)
}

// checkEntry feeds an entry to the checker, and keeps a copy of that for each timeline which begins within the entry.
func (v *verifier) checkEntry(t *timeline, records *recordChecker, e walEntry) error {
	for _, child := range v.timelines {
		if fork := child.parent(); fork == (ancestor{t.ID, child.Start}) && e.start <= fork.end && fork.end <= e.end() {
			copied := *records
			if _, err := copied.Write(e.data[:fork.end-e.start]); err == nil {
				v.forks[child.ID] = copied
			}
		}
	}
	_, err := records.Write(e.data)
	return err
}

// accepts reports whether the receiver was told to accept a gap, and notes it if so.
func (v *verifier) accepts(gap Gap) bool {
	accepted := false
	for _, g := range v.gaps {
		accepted = accepted || g.Timeline == gap.Timeline && g.From == gap.From && g.To == gap.To
	}
	// A gap that ends on a later timeline is recorded only as that timeline's start.
	for _, t := range v.timelines {
		for _, a := range t.ancestors {
			accepted = accepted || a.timeline == gap.Timeline && a.end == gap.To && t.Start != t.parent().end
		}
	}
	if accepted {
		v.AcceptedGaps = append(v.AcceptedGaps, gap)
	}
	return accepted
}

// span returns how far recovery gets from a backup toward the end of target.
func (v *verifier) span(b Backup, target *timeline) Span {
	span := Span{From: b.End, To: b.Start, FromTime: b.Finished, ToTime: b.Finished, Gap: true}
	at := b.Start.segmentStart(v.segmentSize())
	for _, part := range append(target.ancestors[:len(target.ancestors):len(target.ancestors)], ancestor{target.ID, ^Position(0)}) {
		// If the receiver began on a later timeline, that one's log has the whole segment.
		beforeReceiver := v.timeline(part.timeline) == nil && part.timeline < b.Timeline
		if part.end <= at || beforeReceiver {
			continue
		}
		var whole *wholeWAL
		for i, w := range v.whole[part.timeline] {
			if w.from <= at && at <= w.to {
				whole = &v.whole[part.timeline][i]
			}
		}
		if whole == nil {
			return span
		}
		span.To = min(whole.valid, part.end)
		at = min(whole.to, part.end)
		if whole.stored.After(span.ToTime) {
			span.ToTime = whole.stored
		}
		if at < part.end {
			end, ok := v.ends[part.timeline]
			span.Gap = part.timeline != target.ID || !ok || end != at
			return span
		}
	}
	return span
}

// addBackup adds a backup with its damage, if any, and the span that it opens unless an earlier backup covers it.
func (v *verifier) addBackup(b Backup, damage error) {
	status := BackupStatus{Backup: b}
	if damage != nil {
		status.Problem = damage.Error()
	} else if span := v.span(b, v.timeline(b.Timeline)); span.To < b.End {
		status.Problem = fmt.Sprintf("it needs the WAL up to %v, which is whole only up to %v", b.End, span.To)
	}
	v.Backups = append(v.Backups, status)
	usable := status.Problem == "" && v.newest().includes(b.Timeline, b.End)
	spans := len(v.Restorable)
	covered := spans > 0 && v.Restorable[spans-1].To >= b.End
	if usable && !covered {
		v.Restorable = append(v.Restorable, v.span(b, v.newest()))
	}
}
