package wal

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/producers"
)

// importedStreamBytesMax is just above what appends over HTTP can make of a stream's state.
const importedStreamBytesMax = 1 << 20

// ImportWriters implements importing.Local.
func (i importer) ImportWriters(ctx context.Context, id fragment.LogID, w importing.Writers) error {
	s := i.s
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	handovers := l.handoverCount()
	c, err := s.confirmWriter(ctx, l, handovers, s.meta.Now())
	if err != nil {
		return err
	}
	if len(w.State) > 0 {
		if err := importProducers(ctx, l, c, w.State); err != nil {
			return err
		}
	}
	if len(w.State) > 0 && w.Term == 0 && !w.Exclusive { // the term comes with another call
		return nil
	}
	s.meta.View(func(m *fsm.State) { w.Term = max(w.Term, knownTerm(m, id, auth.From(ctx).Sees)) })
	return i.importTerm(ctx, l, handovers, w)
}

// knownTerm returns the highest term that the cluster knows for the name of a log that is being restored, and for the
// name that it has in the backup, if the caller sees that. A primary may have been deposed since the backup.
func knownTerm(m *fsm.State, id fragment.LogID, sees func(name string) bool) uint64 {
	l, ok := m.Log(id)
	if !ok || l.Import == nil {
		return 0
	}
	origin, isRestore := strings.CutPrefix(l.Import.Source, importing.RestorePrefix)
	if !isRestore {
		return 0
	}
	_, partition := fsm.SplitPartition(l.Name)
	term := fsm.KnownTerms(m, l.Name)[partition]
	former, _, _ := strings.Cut(origin, " ")
	if !sees(former) {
		return term
	}
	if topic, alone := fsm.SplitPartition(former); topic != former {
		partition = alone
	}
	return max(term, fsm.KnownTerms(m, former)[partition])
}

// importTerm takes the steps of an exclusive writer that opens the log, and perhaps releases it. It skips those that
// an earlier call has taken.
func (i importer) importTerm(ctx context.Context, l *log, handovers uint64, w importing.Writers) error {
	l.mu.Lock()
	promoted := l.imports.promoted
	generation := l.generation
	released := l.released
	raises := w.Term > l.term()
	l.mu.Unlock()
	switch {
	case promoted:
		return notImporting(l)
	case w.Term == 0 && !w.Exclusive, released && !raises:
		return nil
	case generation == 0, raises:
		if _, err := i.s.exclude(ctx, l, handovers, w.Term, false); err != nil {
			return err
		}
	}
	if w.Exclusive {
		return nil
	}
	_, err := i.s.exclude(ctx, l, handovers, 0, true)
	return err
}

// importProducers returns once an encoded state is durable.
func importProducers(ctx context.Context, l *log, c *chains.Chain, encoded []byte) error {
	state, err := importing.DecodeState(encoded)
	if err != nil {
		return err
	}
	note, n, err := l.noteImported(c, state)
	if err != nil {
		return err
	}
	if err := c.AwaitDurable(ctx, n); err != nil {
		return fmt.Errorf("%w: the producers of log %q are not durable yet: %v", api.ErrUnavailable, l.name, err)
	}
	l.read.PublishState(note)
	return nil
}

// noteImported is the part of importProducers that runs under the log's lock. The note is valid once fragment n is durable.
func (l *log) noteImported(c *chains.Chain, state fragment.LogState) (note fragment.LogState, n uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.imports.promoted:
		return note, 0, notImporting(l)
	case l.chain != c || l.blocked != nil:
		return note, 0, errLogMoving
	}
	if err := l.checkImportedState(state); err != nil {
		return note, 0, err
	}
	note = fragment.LogState{
		Log: l.id, Attachment: l.attachment, End: l.assigned, Time: l.time,
		Producers: l.renumbered(state.Producers), Stream: state.Stream, Kafka: state.Kafka,
	}
	if n, err = c.Writer.Note(nil, note.Clone()); err != nil {
		return note, 0, fmt.Errorf("%w: store the producers of log %q: %v", api.ErrUnavailable, l.name, err)
	}
	for _, p := range note.Clone().Producers {
		l.producers.Put(&p)
	}
	l.protocols.Merge(note)
	l.last = n
	return note, n, nil
}

// renumbered returns the producers that the log lacks, with new ids. An id has an attachment of the cluster that gave
// it out, which this one may give out again. l.mu is held.
func (l *log) renumbered(imported []fragment.ProducerState) (added []fragment.ProducerState) {
	seen := make(map[string]bool)
	for _, p := range imported {
		if p.Name == "" || seen[p.Name] || l.producers.Find(p.Name, 0) != nil {
			continue
		}
		seen[p.Name] = true
		p.ID = l.producers.NextID(l.attachment)
		added = append(added, producers.WithoutChecksums(p))
	}
	return added
}

// checkImportedState refuses a state that no appends to the log could have left. l.mu is held.
func (l *log) checkImportedState(state fragment.LogState) error {
	invalid := func(what string) error {
		return fmt.Errorf("%w: %s does not fit log %q, which ends at LSN %d", api.ErrInvalid, what, l.name, l.assigned)
	}
	beyond := func(from fragment.LSN, count uint32) bool {
		return from > l.assigned || from+fragment.LSN(count) > l.assigned
	}
	for _, p := range state.Producers {
		misplaced := func(b fragment.StoredBatch) bool { return beyond(b.From, b.Count) || b.End() > p.Last+1 }
		if p.Last > math.MaxInt64 || slices.ContainsFunc(p.Batches, misplaced) {
			return invalid(fmt.Sprintf("the imported producer %q", p.Name))
		}
	}
	if k := state.Kafka; k != nil {
		misplaced := func(p *fragment.KafkaProducer) bool { return beyond(p.Last().From, p.Last().Count) }
		if k.Floor > l.assigned || slices.ContainsFunc(k.Producers, misplaced) {
			return invalid("an imported Kafka producer")
		}
	}
	if state.Stream != nil {
		var stored fragment.LogState
		l.protocols.Store(&stored)
		if !validStream(state.Stream) || !validStream(stored.Stream.Merge(state.Stream)) {
			return invalid("the imported state of an HTTP stream")
		}
	}
	if len(state.Producers) == 0 {
		return nil
	}
	return l.producers.AdmitBytes()
}

// validStream reports whether a stream's state can be stored, also after further appends.
func validStream(s *fragment.StreamState) bool {
	names := make(map[string]bool)
	version := uint64(0)
	for _, p := range s.Producers {
		if p.Version <= version || names[p.Name] {
			return false
		}
		names[p.Name] = true
		version = p.Version
	}
	inOrder := max(version, s.Closed) <= s.Version && s.Floor <= s.Version+1
	return inOrder && s.Version <= math.MaxInt64 && s.EncodedMax() <= importedStreamBytesMax
}
