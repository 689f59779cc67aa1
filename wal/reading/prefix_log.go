package reading

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/metadata"
)

// A log is read by an ordinary stream, from its next LSN up to the end of the rows that the round has found. The slices
// that the round has fetched only save that stream its requests. It looks up whatever else it needs, so it handles
// bases, forks, transactions, keys, damage and an extent that the round has not seen as it does for any reader.

// logPart is what one group has of a log.
type logPart struct {
	m      *fsm.Log
	first  fragment.LSN // of its first row; 0: it has none
	to     fragment.LSN
	slices []partSlice // in order
	end    *logEnd     // nil: not looked up
}

type partSlice struct {
	segment.SliceRead
	chain *scannedChain
}

// logEnd is a log's durable end, and its transactions there.
type logEnd struct {
	lsn  fragment.LSN
	txns *fragment.TxnState
}

// nextGroup takes the rows for about so many bytes from the scan. It returns nil at the scan's end.
func (st *prefixStream) nextGroup(ctx context.Context, bytes int64) (*group, error) {
	g := &group{wide: st.scan.wide}
	for len(g.parts) == 0 || g.bytes < bytes && len(st.scan.rows) > 0 {
		rows, err := st.scan.peek(ctx)
		if err != nil || len(rows) == 0 {
			return nil, err
		}
		n := 1
		for size := g.bytes + int64(rows[0].row.Length); n < len(rows) && rows[n].key.Log == rows[0].key.Log && size < bytes; n++ {
			size += rowBytes + int64(rows[n].row.Length)
		}
		m, err := st.s.logOf(ctx, rows[:n])
		if err != nil && len(g.parts) > 0 {
			break // the next call meets the error again
		}
		if err != nil {
			return nil, err
		}
		if m != nil && isUnder(st.scope.Prefix, m) {
			st.addPart(g, m, rows[:n])
		}
		st.scan.rows = rows[n:]
	}
	return g, nil
}

// logOf returns the log of some rows, or nil if it is deleted. A chain may be ahead of the metadata, so it waits until
// those have the log and the rows' attachments.
func (s *Service) logOf(ctx context.Context, rows []foundRow) (m *fsm.Log, err error) {
	id := rows[0].key.Log
	var attachment fragment.Attachment
	for _, r := range rows {
		if r.chain != nil {
			attachment = r.key.Attachment
		}
	}
	known := func(state *fsm.State) bool {
		m, _ = state.Log(id)
		return id <= state.HighestLog() && attachment <= state.HighestAttachment()
	}
	if s.metadataShow(known) {
		return m, nil
	}
	waiting, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	for {
		changed := s.meta.Changed()
		if s.metadataShow(known) {
			return m, nil
		}
		select {
		case <-changed:
		case <-waiting.Done():
			return nil, fmt.Errorf("%w: this node's metadata do not show yet where log %d is written: %w", api.ErrUnavailable, id, waiting.Err())
		}
	}
}

// addPart adds the rows of one log to a group, unless the reader has all their entries.
func (st *prefixStream) addPart(g *group, m *fsm.Log, rows []foundRow) {
	p := &logPart{m: m, to: m.OwnFirst(), slices: make([]partSlice, 0, len(rows))}
	next := st.next[m.ID]
	bytes := int64(rowBytes)
	for _, r := range rows {
		if r.chain == nil {
			continue
		}
		end := r.row.End()
		if end > m.First {
			x, _ := m.ExtentAt(max(r.row.First, m.First))
			if x.Attachment != r.key.Attachment { // a recovery has ended the extent earlier
				continue
			}
			if x.End != 0 {
				end = min(end, x.End)
			}
		}
		if p.first == 0 {
			p.first = r.row.First
		}
		p.to = max(p.to, end)
		if end > max(next, m.First) && end == r.row.End() && !r.row.Lost {
			read := segment.SliceRead{Stay: segment.Stay{Log: m.ID, Attachment: r.key.Attachment}, Row: r.row}
			p.slices = append(p.slices, partSlice{SliceRead: read, chain: r.chain})
			bytes += int64(r.row.Length)
		}
		bytes += rowBytes
	}
	if p.to > next {
		g.parts = append(g.parts, p)
		g.bytes += bytes
	}
}

// knownEnd returns a log's end as far as this node knows the chains. It reads the bucket only if that lies before atLeast.
func (s *Service) knownEnd(ctx context.Context, id fragment.LogID, atLeast fragment.LSN) (end logEnd, err error) {
	known := func(ctx context.Context, e fragment.Epoch) (chains.View, error) {
		v, _, err := s.readable(ctx, e)
		return v, err
	}
	err = s.meta.RetryStale(ctx, func() error {
		m, err := s.meta.Log(id)
		if err != nil {
			return err
		}
		state, _, err := s.stateIn(ctx, m, known)
		if errors.Is(err, api.ErrUnavailable) || err == nil && state.End < atLeast {
			state, _, err = s.StateOf(ctx, m)
		}
		end = logEnd{lsn: state.End, txns: state.Txns}
		return err
	})
	return end, err
}

func (s *Service) loadEnd(ctx context.Context, p *logPart) error {
	end, err := s.knownEnd(ctx, p.m.ID, p.to)
	if err == nil {
		p.end = &end
	}
	return err
}

// partReader reads the entries of a logPart.
type partReader struct {
	*logPart
	log     *Log
	stable  fragment.LSN // where the read ends
	entries *filter.Scan // nil: to be opened at the log's next LSN
}

// openPart returns nil if the reader needs nothing of the part.
func (st *prefixStream) openPart(ctx context.Context, p *logPart) (*partReader, error) {
	if p.end == nil && st.s.usesTransactions() {
		if err := st.s.loadEnd(ctx, p); err != nil {
			return nil, err
		}
	}
	r, err := st.s.newPartReader(p)
	if err != nil {
		return nil, err
	}
	next, seen := st.next[p.m.ID]
	if st.deletionsOf != p.m.ID {
		st.deletionsOf = p.m.ID
		st.deletions = api.Deletions{}
	}
	if isNew := !seen && p.m.ID > st.at.From.Log; isNew {
		st.deletions.Start(api.FromEarliest)
	} else if !seen {
		st.deletions.NeededFrom = st.neededFrom(p.m.ID)
	}
	if !seen {
		if next, err = st.startOf(ctx, r); err != nil || next == 0 {
			return nil, err
		}
	}
	st.advance(p.m.ID, next)
	return r, nil
}

// newPartReader returns metadata.ErrStale if collection may have deleted the part's slices. It leaves any other slice that
// could not be read to the log's stream, which tries again and reports what is lost.
func (s *Service) newPartReader(p *logPart) (*partReader, error) {
	l := NewLog(p.m, noWriter{})
	l.transient = true
	l.durable = p.to
	if p.end != nil {
		l.durable = max(p.to, p.end.lsn)
		l.txns.Store(p.end.txns)
	}
	l.fetched = make([]fetch, 0, len(p.slices))
	for _, x := range p.slices {
		used := x.chain.view.Meta
		switch {
		case x.Err == nil && len(x.Slice.Damage) == 0 && len(x.Slice.Batches) > 0:
			l.fetched = append(l.fetched, fetch{row: x.Row, slice: x.Slice, from: origin{log: l.id, key: l.key, chain: used.Epoch}})
		case !used.SameObjects(s.meta.Note(used.Epoch)):
			return nil, fmt.Errorf("%w: chain %d has changed", metadata.ErrStale, uint64(used.Epoch))
		}
	}
	return &partReader{logPart: p, log: l, stable: l.Stable(p.m, p.to)}, nil
}

// readPart adds entries of the current part to a page, until that is full or the part is done.
func (st *prefixStream) readPart(ctx context.Context, page *pageBuilder) (done bool, err error) {
	r := st.part
	id := r.m.ID
	for st.next[id] < r.stable {
		if page.bytes >= pageBytes {
			return false, nil
		}
		if r.entries == nil {
			request := api.ReadRequest{Log: id, From: api.FromLSN, Value: uint64(st.next[id]), To: r.stable}
			if r.entries, err = filter.OpenValues(ctx, transientLog{st.s, r.log}, api.FilterRequest{ReadRequest: request}); err != nil {
				return false, err
			}
		}
		found, err := r.entries.Next(ctx)
		loss, lost := errors.AsType[*api.DataLossError](err)
		trimmed, isTrimmed := errors.AsType[*api.TrimmedError](err)
		switch {
		case err == nil:
			deletions := st.deletions // they change only if the reader gets the entries
			// A stream that reads a base again is at LSN 1, although its reader has earlier values.
			missed := deletions.Observe(max(st.next[id], 2), found.Cleaned)
			if missed && st.strict {
				r.closeEntries()
				return false, &api.MissedDeletionsError{LSN: st.next[id], Tombstone: deletions.Missed, Log: r.m.Name}
			}
			if !page.add(r.m, found.Matches) {
				r.entries.Rewind(0)
				return false, nil
			}
			st.deletions = deletions
			if missed {
				page.MissedDeletions = append(page.MissedDeletions, r.m.Name)
				page.bytes += itemBytes + len(r.m.Name)
			}
			st.advance(id, found.Next)
			st.notePassed(r.m, lastTombstone(r.m, found))
		case lost:
			loss.Log = id
			return false, &api.PrefixLossError{Name: r.m.Name, Loss: loss}
		case isTrimmed:
			r.closeEntries()
			st.advance(id, trimmed.First)
		case errors.Is(err, api.ErrDeleted):
			return true, nil
		case err == io.EOF && r.end == nil: // the metadata did not show the cluster's first transaction yet
			return false, errors.Join(st.s.meta.Confirm(ctx), metadata.ErrStale)
		case err == io.EOF:
			r.stable = st.next[id]
		default:
			return false, err
		}
	}
	if r.stable < r.to && st.held != nil {
		st.held[id] = fsm.Range{From: r.stable, To: r.to}
	}
	return true, nil
}

// add copies the list of entries, but not their bytes. It refuses entries that are too large for the rest of the page.
func (p *pageBuilder) add(m *fsm.Log, entries []api.Match) bool {
	if len(entries) == 0 {
		return true
	}
	bytes := itemBytes + len(m.Name)
	for _, e := range entries {
		bytes += itemBytes + len(e.Data)
		for _, h := range e.Headers {
			bytes += itemBytes + len(h.Key) + len(h.Value)
		}
	}
	if len(p.Runs) > 0 && len(entries) == 1 && bytes > pageBytes {
		return false
	}
	p.bytes += bytes
	if last := len(p.Runs) - 1; last >= 0 && p.Runs[last].Log == m.ID {
		p.Runs[last].Entries = append(p.Runs[last].Entries, entries...)
	} else {
		p.Runs = append(p.Runs, api.PrefixRun{Name: m.Name, Log: m.ID, Entries: slices.Clone(entries)})
	}
	return true
}

func (r *partReader) closeEntries() {
	if r.entries != nil {
		r.entries.Release()
		r.entries = nil
	}
}

func (st *prefixStream) closePart() {
	if st.part != nil {
		st.part.closeEntries()
		st.part = nil
	}
}
