package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records"
)

// errShorter says that a broker's partition ends before the mirror's position. A new leader may say so for a moment.
var errShorter = errors.New("the source's partition ends before the copy")

// partition is one partition during one attempt. Its goroutine and its handler of fetches take turns, so only
// progress needs a lock.
type partition struct {
	t      *topic
	a      *attachment
	id     source.Partition
	log    fragment.LogID
	listed source.Bounds // when the attempt began
	// untouched says that this attempt has created the log, and has copied nothing yet. It may begin wherever the source does.
	untouched bool
	// sawCompaction says that the source has removed a record for a later one, whatever its settings are now.
	sawCompaction bool

	writer   *importing.Writer // nil: the partition is only compared
	overlap  *overlap
	progress progress
	values   valueSpans
}

// open fences any other mirror of the partition.
func (p *partition) open(ctx context.Context) error {
	m := p.t.m
	if m.calls.Acquire(ctx, 1) != nil {
		return context.Cause(ctx)
	}
	defer m.calls.Release(1)
	w, err := m.sender.Open(ctx, p.log)
	if err != nil {
		return err
	}
	p.writer = w
	p.overlap = nil
	p.untouched = p.untouched && w.Time() == 0
	p.progress.setWriter(w)
	m.noteProgress()
	return nil
}

// position is the first offset that the copy lacks.
func (p *partition) position() int64 {
	if p.writer == nil {
		return p.overlap.to
	}
	return fetch.Offset(p.writer.Next())
}

// copy checks the overlap, and copies the offsets before until, which are durable on return. It waits through the
// source's outages and elections. Without a writer, it only checks. It stores a stop in the copy.
func (p *partition) copy(ctx context.Context, until int64) error {
	err := p.keepTrying(ctx, func() error { return p.consume(ctx, until) })
	if err == nil && p.writer != nil {
		err = p.writer.Flush(ctx)
	}
	if err == nil {
		err = p.closeValueSpans(ctx)
	}
	p.storeStop(ctx, err)
	return err
}

// keepTrying repeats a read of the source through the failures that can pass.
func (p *partition) keepTrying(ctx context.Context, read func() error) error {
	for tries := 0; ; tries++ {
		began := time.Now()
		err := read()
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case errors.Is(err, kerr.OffsetOutOfRange) || errors.Is(err, errShorter):
			if lasting := p.checkBounds(ctx); lasting != nil {
				return lasting
			}
		case !errs.Has[*fetch.Error](err):
			return p.explainLoss(ctx, err)
		case !canPass(err):
			return &SourceError{err}
		}
		if p.t.m.outOfPatience() {
			return &SourceError{err}
		}
		if time.Since(began) > time.Minute {
			tries = 0
		}
		if tries == triesBeforeWarning {
			p.t.warnOnce("still trying again, after: %v", err)
		}
		p.t.m.askForView()
		if err := retry.Sleep(ctx, backoff.Jittered(tries)); err != nil {
			return err
		}
	}
}

// triesBeforeWarning outlasts the election of a leader.
const triesBeforeWarning = 10

// canPass reports whether a fetch may succeed later without an operator.
func canPass(err error) bool {
	refusal, refused := errors.AsType[*kerr.Error](err)
	return !refused || source.Transient(refusal) || refusal == kerr.FencedLeaderEpoch
}

// consume fetches from the present leader until it has got so far or fails.
func (p *partition) consume(ctx context.Context, until int64) error {
	if err := p.readOverlap(ctx); err != nil {
		return err
	}
	s := p.t.m.view.Load().topics[p.id.Topic]
	request, err := p.request(s)
	if err != nil {
		return err
	}
	known := p.progress.snapshot()
	start := known.start
	if p.position() < start && p.takesNewRecords() && !p.untouched {
		return p.trimmed(start)
	}
	if p.position() < start && p.writer != nil {
		p.writer.Skip(fetch.LSN(start))
		if err := p.writer.Push(ctx); err != nil {
			return err
		}
	}
	if p.position() > known.end {
		if err := p.checkBounds(ctx); err != nil {
			return err
		}
	}
	if last := p.overlap.last; last != nil && last.offset < start {
		if err := p.warnOfNoSharedRecord(ctx); err != nil {
			return err
		}
	}
	check := p.overlap.begin(start, cleaningOf(s))
	request.From = check.next
	request.Until = max(until, p.overlap.to)
	handle := func(a fetch.Answer) error { return p.handle(ctx, check, a) }
	if err := p.t.m.fetcher.Consume(ctx, request, handle); !errors.Is(err, errUnproven) {
		return err
	}
	if err := p.explainByCompaction(ctx, request, start, check); err != nil {
		return err
	}
	check = &overlapCheck{cleaning: check.cleaning, next: p.overlap.to, to: p.overlap.to}
	request.From = check.next
	return p.t.m.fetcher.Consume(ctx, request, handle)
}

// warnOfNoSharedRecord does not stop the copy, because the source's retention alone leads there.
func (p *partition) warnOfNoSharedRecord(ctx context.Context) error {
	return p.warnAndStore(ctx, importing.WarningUnshared, "no shared record could be compared, because the source has deleted those that the copy has; "+
		"that is harmless unless the source was truncated or recovered from a backup, in which case the copy joins two histories")
}

// takesNewRecords reports whether the partition is copied, or a dry run examines what would be.
func (p *partition) takesNewRecords() bool { return p.writer != nil || p.t.m.cfg.DryRun }

func (p *partition) request(s sides) (fetch.Request, error) {
	if s.source != nil {
		for _, described := range s.source.Partitions {
			if described.Partition == p.id.Number && described.Leader >= 0 {
				return fetch.Request{
					Topic: p.id.Topic, TopicID: p.a.sourceID, Partition: p.id.Number, Leader: described.Leader, Epoch: described.LeaderEpoch,
				}, nil
			}
		}
	}
	return fetch.Request{}, &fetch.Error{Err: kerr.LeaderNotAvailable}
}

// checkBounds returns an error if the source has lost offsets that the copy has, or has dropped some that it lacks.
func (p *partition) checkBounds(ctx context.Context) error {
	listed, err := p.t.m.listBounds(ctx, []source.Partition{p.id})
	if err != nil {
		return err
	}
	b := listed[p.id]
	if b.End < p.position() {
		return fmt.Errorf("%w: it was truncated, and ends at offset %d, while the copy ends at offset %d", ErrDiverged, b.End, p.position())
	}
	p.progress.observe(b.Start, b.End, time.Time{})
	return nil
}

func (p *partition) trimmed(start int64) error {
	return fmt.Errorf("%w: the source was trimmed past the mirror's position, and offsets %d to %d are gone", ErrMissed, p.position(), start-1)
}

// handle takes one answer of the source.
func (p *partition) handle(ctx context.Context, check *overlapCheck, a fetch.Answer) error {
	m := p.t.m
	if err := p.closeValueSpans(ctx); err != nil {
		return err
	}
	if len(a.Batches) == 0 {
		return p.handleEmpty(ctx, a)
	}
	for _, b := range a.Batches {
		from := check.next
		if err := check.pass(m.converter, b); err != nil {
			return err
		}
		if !p.takesNewRecords() || b.Next <= p.position() {
			continue
		}
		if b.First > from || b.Cleaned {
			if err := p.checkDeletions(ctx, check.cleaning, from, b); err != nil {
				return err
			}
		}
		if p.writer == nil {
			continue
		}
		if err := p.openValueSpans(ctx, b); err != nil {
			return fmt.Errorf("copy from offset %d on: %w", p.position(), err)
		}
		count, err := m.converter.Import(ctx, p.writer, b)
		if err != nil {
			return fmt.Errorf("copy from offset %d on: %w", p.position(), err)
		}
		p.untouched = false
		p.t.count(count, b.Len())
	}
	m.noteProgress()
	p.progress.observe(a.Start, a.End, a.Asked)
	if p.writer == nil {
		return nil
	}
	return p.writer.Push(ctx)
}

func (p *partition) handleEmpty(ctx context.Context, a fetch.Answer) error {
	if a.End < p.position() {
		return errShorter
	}
	if p.t.m.outOfPatience() {
		return &fetch.Error{Err: fmt.Errorf("it has sent no records for %s, although it has more", patience)}
	}
	p.progress.observe(a.Start, a.End, a.Asked)
	if p.writer == nil || p.writer.Acknowledged() >= p.writer.Next() {
		return nil
	}
	// Only its next call tells that a writer has failed. With a context that has ended, Flush does not wait.
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if err := p.writer.Flush(ended); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// cleaning is a source topic's compaction by key.
type cleaning struct {
	enabled      bool
	tombstoneAge time.Duration
}

func cleaningOf(s sides) cleaning {
	return cleaning{enabled: s.settings.MayCompact(), tombstoneAge: s.settings.TombstoneAge()}
}

// absenceMin is the shortest absence that stops a topic. A source that keeps tombstones for less than that would
// otherwise stop its mirror at every restart, so it gets only the warning.
const absenceMin = time.Hour

// checkDeletions is called where compaction may have removed records that the copy lacks, between from and the end of
// b. One of them may have been the tombstone of a key that the copy has. It was then written after the copy's last record
// and after the copy was last complete, and the source has kept it for the tombstone age since the copy got the key.
func (p *partition) checkDeletions(ctx context.Context, c cleaning, from int64, b fetch.Batch) error {
	if p.lastAppend().IsZero() {
		return nil
	}
	const risk = "the mirror was behind for longer than delete.retention.ms while the source was compacted"
	switch absence := p.absence(); {
	case absence <= c.tombstoneAge:
		return nil
	case !c.enabled && !p.sawCompaction:
		return p.warnOfGap(ctx, from, b)
	case absence < absenceMin:
		return p.warnAndStore(ctx, importing.WarningDeletions, risk+"; "+keepsDeletedKeys)
	}
	return p.mayKeepDeleted(ctx, risk)
}

// warnOfGap is for a source that does not compact now. It does not stop the copy, because another wpd also has gaps
// for aborted records, and for those of a source that it has copied.
func (p *partition) warnOfGap(ctx context.Context, from int64, b fetch.Batch) error {
	missing := b.Next - from
	if !b.Hidden { // messages in an old format do not tell how many they are
		err := p.t.m.converter.Each(b, func(r records.Record) error {
			if r.Offset >= from {
				missing--
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if missing > 0 {
		return p.warnAndStore(ctx, importing.WarningDeletions,
			"the mirror was behind for longer than delete.retention.ms, and the source's offsets have gaps; if it was compacted for a while, "+keepsDeletedKeys)
	}
	return nil
}

const keepsDeletedKeys = "the copy may keep keys that were deleted"

// mayKeepDeleted stops the copy for a reason, unless the run accepts that.
func (p *partition) mayKeepDeleted(ctx context.Context, reason string) error {
	if p.t.m.cfg.AcceptMissedDeletions {
		return p.warnAndStore(ctx, importing.WarningDeletions, reason+"; "+keepsDeletedKeys)
	}
	return fmt.Errorf("%w: %s; %s; --accept-missed-deletions goes on from offset %d", errMissedDeletions, reason, keepsDeletedKeys, p.position())
}

// lastAppend is zero if the copy has no record.
func (p *partition) lastAppend() time.Time {
	switch {
	case p.writer == nil:
		return p.overlap.appended
	case p.writer.Time() == 0:
		return time.Time{}
	}
	return time.UnixMicro(int64(p.writer.Time()))
}

// absence is the longest time for which the source can have had a record that the copy lacks.
func (p *partition) absence() time.Duration {
	return min(time.Since(p.a.created), time.Since(p.lastAppend()), time.Since(p.progress.snapshot().complete))
}

// lookUp returns the handle of the partition's log.
func (p *partition) lookUp(ctx context.Context) (*wpd.Log, error) {
	log, err := p.t.m.cfg.Client.Log(ctx, fsm.PartitionName(p.a.name, int(p.id.Number)))
	if err == nil && log.ID() != p.log {
		return nil, errChanged
	}
	return log, err
}

// tail returns the offset at which the copy ends, whichever mirror writes it.
func (p *partition) tail(ctx context.Context) (offset int64, _ error) {
	err := call(ctx, p.t.m.calls, func() error {
		log, err := p.lookUp(ctx)
		if err != nil {
			return err
		}
		tail, err := log.Tail(ctx, wpd.Linearizable())
		offset = fetch.Offset(tail)
		return err
	})
	return offset, err
}

func (p *partition) trimDue() bool {
	s := p.progress.snapshot()
	return !overridesRetention(p.t.overrides()) && min(s.start, s.copied) > s.trimmed
}

// followStart trims the copy as far as the source was trimmed. Without that, a topic whose applications delete its
// records would grow for ever. Each start is tried once.
func (p *partition) followStart(ctx context.Context) {
	if !p.trimDue() {
		return
	}
	s := p.progress.snapshot()
	before := min(s.start, s.copied)
	final := !p.a.mayHaveKept || !p.beginsBeforeSource()
	err := call(ctx, p.t.m.calls, func() error {
		log, err := p.lookUp(ctx)
		if err != nil {
			return err
		}
		if !final {
			return p.t.m.cfg.Client.Service().Trim(ctx, logservice.Trim{Log: log.ID(), Before: fetch.LSN(before), Keep: true})
		}
		return log.Trim(ctx, fetch.LSN(before))
	})
	switch {
	case ctx.Err() != nil:
	case errs.Has[*wpd.HeldError](err):
		p.t.warnOnce("the copy keeps records that the source has deleted, because it has a hold")
	case errors.Is(err, wpd.ErrNotAllowed):
		p.t.warnOnce("the copy keeps records that the source has deleted, because the token lacks the permission trim")
	case err != nil:
		p.t.warnOnce("the copy keeps records that the source has deleted: %v", err)
	case !final:
		p.t.warnOnce("the copy has dropped records that the source had deleted, and that an override may have kept; the trash has them, unless it is off")
	}
	p.progress.noteTrim(before)
}
