package wal

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/metadata"
)

// A log takes imported batches under an attachment whose record says that it is importing, and ordinary ones under any
// other. So a promotion begins a new attachment, and a recovery that finds an ordinary entry also finds the promotion.

// importState is what a log's writer knows of its import. Guarded by log.mu.
type importState struct {
	recorded bool   // the attach record of the current attachment says that the log is importing
	promoted bool   // the metadata say that it no longer is
	importer uint64 // the newest generation in the metadata
	refusal  error  // for ordinary appends; nil unless the log is importing
}

// apply takes in the log's metadata, which may be older than those before.
func (i *importState) apply(m *fsm.Log) {
	i.importer = max(i.importer, m.Importer)
	i.promoted = i.promoted || !m.Import.Active()
	if i.promoted {
		i.refusal = nil
	} else if i.refusal == nil {
		i.refusal = refuseAppends(m)
	}
}

// refuseAppends returns why an importing log takes no ordinary append.
func refuseAppends(m *fsm.Log) error {
	if !importing.IsMirrored(m.Import.Source) {
		return metadata.Refusal(m.RefuseImporting())
	}
	topic, _ := fsm.SplitPartition(m.Name)
	return fmt.Errorf("%w: topic %q is a mirror's copy from %s, and takes no other appends until wpd mirror promote has run",
		api.ErrInvalid, topic, m.Import.Source)
}

// outdated reports whether the log needs a new attachment, because it was promoted.
func (i *importState) outdated() bool { return i.recorded && i.promoted }

func (l *log) awaitsPromotion() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.imports.outdated()
}

// admit is w.check, unless an import keeps the write out. The end of a transaction passes: it finds nothing to end,
// and its coordinator needs that answer.
func (w *write) admit() verdict {
	if refusal := w.log.imports.refusal; refusal != nil && w.imported == nil && !w.endsTxn {
		w.err = refusal
		return verdictRefuse
	}
	return w.check(w)
}

// makeImported turns the write of a batch into that of an importer.
func (w *write) makeImported(log fragment.LogID) {
	b := w.batches[0]
	w.imported = &fragment.Stamp{Log: log, Epoch: b.Epoch(), From: b.From(), Time: b.Time()}
	w.check, w.stored = checkImported, nil
}

// checkImported is write.check for an importer's batch.
func checkImported(w *write) verdict {
	l, b := w.log, w.batches[0]
	switch {
	case l.imports.promoted:
		w.err = notImporting(l)
	case b.Importer() != l.imports.importer:
		w.err = &api.FencedError{What: "importer", Have: b.Importer(), Want: l.imports.importer}
	case b.From() == 0 || b.To() <= b.From() || b.To() > math.MaxInt64:
		w.err = fmt.Errorf("%w: an imported batch for LSNs [%d, %d); want 1 to %d", api.ErrInvalid, b.From(), b.To(), int64(math.MaxInt64))
	case b.To() <= l.assigned:
		w.ack = api.Ack{From: b.From(), To: b.To(), Time: b.Time()}
	case b.From() != l.assigned:
		w.err = &api.TailError{Want: b.From(), Tail: l.assigned}
	case b.Count() > 0 && b.FirstTime() < max(l.time, 1):
		w.err = fmt.Errorf("%w: the batch at LSN %d has the time %s, but times never decrease, and log %q is at %s",
			api.ErrInvalid, b.From(), timeText(b.FirstTime()), l.name, timeText(max(l.time, 1)))
	default:
		return verdictStore
	}
	return verdictAnswer
}

func timeText(t fragment.Micros) string {
	return time.UnixMicro(int64(t)).UTC().Format(time.RFC3339Nano)
}

func notImporting(l *log) error {
	return fmt.Errorf("%w: log %q is not importing: it was promoted, or no import created it", api.ErrInvalid, l.name)
}

// stampTime returns the time that the write's batches get, unless the log is later.
func (w *write) stampTime(clock time.Time) fragment.Micros {
	if w.imported != nil {
		return w.imported.Time
	}
	return fragment.Micros(clock.UnixMicro())
}

// unstamp makes batches again what they were when the write arrived.
func (w *write) unstamp(batches []fragment.Batch) {
	for _, b := range batches {
		if w.imported != nil {
			b.Stamp(*w.imported)
		} else {
			b.Unstamp()
		}
	}
}

// importer implements importing.Local.
type importer struct{ s *Service }

// Imports returns the service's part in imports. It is for the router.
func (s *Service) Imports() importing.Local { return importer{s} }

// Create implements importing.Local.
func (i importer) Create(ctx context.Context, spec importing.Spec) (importing.Created, error) {
	return i.s.topics.CreateImport(ctx, spec)
}

// SetMirrorState implements importing.Local.
func (i importer) SetMirrorState(ctx context.Context, first fragment.LogID, version uint64, s importing.MirrorState) error {
	return i.s.topics.SetMirrorState(ctx, first, version, s)
}

// Open implements importing.Local.
func (i importer) Open(ctx context.Context, id fragment.LogID) (importing.Opened, error) {
	s := i.s
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return importing.Opened{}, err
	}
	defer l.release()
	c, err := s.confirmWriter(ctx, l, l.handoverCount(), s.meta.Now())
	if err != nil {
		return importing.Opened{}, err
	}
	l.mu.Lock()
	attachment, state := l.attachment, l.imports
	l.mu.Unlock()
	if state.promoted {
		return importing.Opened{}, notImporting(l)
	}
	// The clock keeps a cluster that was recovered from older metadata from giving out a generation twice.
	generation := max(state.importer+1, uint64(max(time.Now().UnixMicro(), 0)))
	r, err := s.meta.Propose(ctx, fsm.NewOpenImport(id, attachment, state.importer, generation))
	if changed(err) {
		return importing.Opened{}, errLogMoving
	}
	if err != nil {
		return importing.Opened{}, fmt.Errorf("open an importer: %w", metadata.Harmless(metadata.Refusal(err)))
	}

	l.mu.Lock()
	l.configureLocked(r.Log) // no batch of an earlier importer is taken from here on
	opened := importing.Opened{Importer: generation, Tail: l.assigned, Time: l.time}
	last, moved := l.last, l.chain != c || l.attachment != attachment
	l.mu.Unlock()
	if moved {
		return importing.Opened{}, errLogMoving
	}
	if err := c.AwaitDurable(ctx, last); err != nil {
		return importing.Opened{}, fmt.Errorf("%w: the tail of log %q is not durable yet: %v", api.ErrUnavailable, l.name, err)
	}
	return opened, nil
}

// Promote implements importing.Local.
func (i importer) Promote(ctx context.Context, id fragment.LogID) error {
	s := i.s
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	handovers := l.handoverCount()
	if err := s.commitPromotion(ctx, id); err != nil {
		return err
	}
	if _, err := s.confirmWriter(ctx, l, handovers, s.meta.Now()); err != nil {
		return err
	}
	if l.awaitsPromotion() {
		if err := s.move(ctx, l); errors.Is(err, api.ErrNotFound) || errors.Is(err, api.ErrMoved) {
			return err
		} else if err != nil {
			return apiError(err)
		}
	}
	l.mu.Lock()
	c := l.chain
	last := l.last
	attachedAsImporting := l.imports.recorded
	l.mu.Unlock()
	if c == nil || attachedAsImporting {
		return errLogMoving
	}
	if err := c.AwaitDurable(ctx, last); err != nil {
		return fmt.Errorf("%w: the promotion of log %q is not in the bucket yet: %v", api.ErrUnavailable, l.name, err)
	}
	return nil
}

// commitPromotion proposes nothing for a partition whose topic is promoted already.
func (s *Service) commitPromotion(ctx context.Context, id fragment.LogID) error {
	if err := s.meta.Confirm(ctx); err != nil {
		return err
	}
	m, err := s.meta.Log(id)
	if err != nil || m.Import != nil && m.Import.Promoted {
		return err
	}
	if _, err := s.meta.Propose(ctx, fsm.NewPromoteImport(id)); err != nil {
		return metadata.Harmless(metadata.Refusal(err))
	}
	topic, _ := fsm.SplitPartition(m.Name)
	s.cfg.Logger.Info("an import was promoted", "log", topic, "source", m.Import.Source)
	return nil
}
