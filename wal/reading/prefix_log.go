package reading

import (
	"cmp"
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
	id fragment.LogID
	m  *fsm.Log // nil: it is deleted

	// The part's runs have the LSNs [first, last); 0: it has none. The entries from unread on lie after the round's
	// first point, and with startsEarly those before may not. With endsLate, some may lie after its second point.
	first, unread, last   fragment.LSN
	startsEarly, endsLate bool

	to     fragment.LSN // last, or the end of the entries that have no rows
	slices []partSlice  // in order
	end    *logEnd      // nil: not looked up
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
	scan := st.scan
	g := &group{wide: scan.wide}
	for len(g.parts) == 0 || g.bytes < bytes && len(scan.runs) > 0 {
		if err := st.fillWindow(ctx); err != nil || len(scan.runs) == 0 {
			return nil, err
		}
		p, err := st.newPart(ctx)
		if err != nil && len(g.parts) > 0 {
			break // the next call meets the error again
		}
		if err != nil {
			return nil, err
		}
		st.addPart(g, p, bytes)
	}
	return g, nil
}

// newPart returns an empty part for the log of the scan's next run.
func (st *prefixStream) newPart(ctx context.Context) (*logPart, error) {
	runs := st.scan.runs
	p := &logPart{id: runs[0].key.Log}
	var attachment fragment.Attachment
	for i := 0; i < len(runs) && runs[i].key.Log == p.id && runs[i].chain != nil; i++ {
		attachment = runs[i].key.Attachment
	}
	if err := st.s.awaitAttachment(ctx, p.id, attachment); err != nil {
		return nil, err
	}
	st.s.meta.View(func(m *fsm.State) { p.m, _ = m.Log(p.id) })
	if p.m != nil {
		p.to = p.m.OwnFirst()
	}
	return p, nil
}

// addPart moves the runs of one log from the scan into a part, until the group has so many bytes. It adds the part to the
// group, unless that would change nothing.
func (st *prefixStream) addPart(g *group, p *logPart, bytes int64) {
	scan, next := st.scan, st.next[p.id]
	size := int64(rowBytes)
	visited := false
	for len(scan.runs) > 0 && scan.runs[0].key.Log == p.id && (p.first == 0 || g.bytes+size < bytes) {
		run := scan.runs[0]
		if n := run.rowsFor(bytes - g.bytes - size); n < len(run.rows) && p.m != nil {
			run = scan.runs[0].cut(n)
		} else {
			scan.runs[0] = foundRun{}
			scan.runs = scan.runs[1:]
		}
		visited = visited || run.chain == nil
		size += p.add(run, next)
	}
	_, listed := st.at.Next[p.id]
	var needed bool
	switch {
	case p.m == nil:
		needed = (p.last > next || visited && p.last == 0) && st.recordedUnderPrefix(p.id) || listed
	case !isUnder(st.scope.Prefix, p.m):
	case p.last == 0:
		needed = p.to > next
	default:
		needed = p.to > next || p.last != next || p.endsLate || listed
	}
	if needed {
		g.parts = append(g.parts, p)
		g.bytes += size
	}
}

func (st *prefixStream) recordedUnderPrefix(id fragment.LogID) bool {
	return st.s.metadataShow(func(m *fsm.State) bool {
		name, known := nameOf(m, id)
		return known && nameIsUnder(st.scope.Prefix, name)
	})
}

// rowsFor returns how many rows take about so many bytes in a group: at least one.
func (r *foundRun) rowsFor(bytes int64) int {
	n := 1
	for ; n < len(r.rows); n++ {
		if bytes -= rowBytes + int64(r.rows[n-1].Length); bytes <= 0 {
			break
		}
	}
	return n
}

// add adds a run, with the slices that have entries from next on. It returns the memory that this takes.
func (p *logPart) add(r foundRun, next fragment.LSN) (bytes int64) {
	if r.chain == nil {
		return 0
	}
	end := r.last.To
	extentEnd := fsm.NoEnd
	if m := p.m; m != nil && end > m.First {
		x, _ := m.ExtentAt(max(r.first.From, m.First))
		if x.Attachment != r.key.Attachment { // a recovery has ended the extent earlier
			return 0
		}
		extentEnd = cmp.Or(x.End, extentEnd)
	}
	end = min(end, extentEnd)
	if p.first == 0 || r.first.From < p.first {
		p.first, p.unread = r.first.From, r.first.From
		p.startsEarly = r.startsEarly()
		if p.startsEarly {
			p.unread = r.first.To - 1
		}
	}
	if end >= p.last {
		p.last, p.endsLate = end, r.endsLate()
	}
	p.to = max(p.to, end)
	if p.m == nil {
		return 0
	}
	from := max(next, p.m.First, r.first.From)
	if n := len(p.slices); n > 0 {
		from = max(from, p.slices[n-1].Row.End())
	}
	for _, row := range r.rows {
		if min(row.End(), end) > from && row.End() <= extentEnd && !row.Lost {
			read := segment.SliceRead{Stay: segment.Stay{Log: p.id, Attachment: r.key.Attachment}, Row: row}
			p.slices = append(p.slices, partSlice{SliceRead: read, chain: r.chain})
			bytes += int64(row.Length)
		}
		bytes += rowBytes
	}
	return bytes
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
	if p.m == nil {
		return nil
	}
	end, err := s.knownEnd(ctx, p.id, p.to)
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

	isUnbegun      bool // the reader has nothing of the log, and is in its first round
	startsUntraced bool // the reader may also lack entries before first
}

// openPart returns nil if the reader needs nothing of the part. Errors: api.ErrDeleted, errSearching, among others.
func (st *prefixStream) openPart(ctx context.Context, p *logPart) (*partReader, error) {
	if p.m == nil {
		return nil, api.ErrDeleted
	}
	if p.end == nil && st.s.usesTransactions() {
		if err := st.s.loadEnd(ctx, p); err != nil {
			return nil, err
		}
	}
	r, err := st.s.newPartReader(p)
	if err != nil {
		return nil, err
	}
	next, seen := st.next[p.id]
	if st.deletionsOf != p.id {
		st.deletionsOf = p.id
		st.deletions = api.Deletions{}
	}
	if seen {
		st.advance(p.id, next)
		return r, nil
	}
	if p.id > st.at.From.Log {
		st.deletions.Start(api.FromEarliest)
	} else {
		st.deletions.NeededFrom = st.neededFrom(p.id)
	}
	next, mayRepeat, err := st.startOf(ctx, r)
	if err != nil || next == 0 {
		return nil, err
	}
	if end, known := st.tailEnds[p.id]; known && mayRepeat {
		next, mayRepeat = end, false
	}
	r.isUnbegun = st.inFirstRound()
	r.startsUntraced = !r.isUnbegun && st.lacksTraces(st.scan, p.m)
	st.advance(p.id, next)
	// The stream that made an inexact position may have read beyond its points.
	st.at.Repeats = mayRepeat || st.at.Inexact && st.catchingUp != caughtUp
	return r, nil
}

// transientLogOf returns a log that is known to be durable up to an LSN.
func transientLogOf(m *fsm.Log, durable fragment.LSN) *Log {
	l := NewLog(m, noWriter{})
	l.transient = true
	l.durable = durable
	return l
}

// newPartReader returns metadata.ErrStale if collection may have deleted the part's slices. It leaves any other slice that
// could not be read to the log's stream, which tries again and reports what is lost.
func (s *Service) newPartReader(p *logPart) (*partReader, error) {
	l := transientLogOf(p.m, p.to)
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
		if !st.at.Inexact && r.unread != 0 && st.next[id] >= r.unread && st.at.From.Exact() {
			st.at.Repeats = false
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
			endsPage := st.untilPageEnd != 0 && uint64(len(found.Matches)) >= st.untilPageEnd
			if endsPage {
				found.Matches = found.Matches[:st.untilPageEnd]
				found.Next = found.Matches[len(found.Matches)-1].LSN + 1
			}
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
			r.entries.KeepMatches()
			st.deletions = deletions
			if len(found.Matches) > 0 {
				r.isUnbegun = false
				r.startsUntraced = false
			}
			if st.at.Repeats && len(found.Matches) > 0 && !slices.Contains(page.MayRepeat, r.m.Name) {
				page.MayRepeat = append(page.MayRepeat, r.m.Name)
			}
			if missed {
				page.MissedDeletions = append(page.MissedDeletions, r.m.Name)
				page.bytes += itemBytes + len(r.m.Name)
			}
			st.advance(id, found.Next)
			st.notePassed(r.m, lastTombstone(r.m, found))
			st.untilPageEnd -= min(st.untilPageEnd, uint64(len(found.Matches)))
			if endsPage {
				r.closeEntries()
				page.bytes = max(page.bytes, pageBytes)
			}
		case lost:
			loss.Log = id
			return false, &api.PrefixLossError{Name: r.m.Name, Loss: loss}
		case isTrimmed:
			r.closeEntries()
			if err := st.passTrimmed(page, r, trimmed.First); err != nil {
				return false, err
			}
		case errors.Is(err, api.ErrDeleted):
			st.passDeleted(page, r.logPart)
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
	if st.endsAtPoint(r) {
		delete(st.at.Next, id)
	} else {
		st.list(id, st.next[id])
	}
	return true, nil
}

// endsAtPoint reports whether the round's second point says where the reader stands in a log whose part is done. It does
// not if a transaction holds entries back, or if the reader has passed entries after the point, as in a newer base.
func (st *prefixStream) endsAtPoint(r *partReader) bool {
	m := r.m
	end := max(r.last, m.Fork.Start())
	baseIsNewer := m.Base != nil && m.Base.Log > st.at.To.Base
	if m.Start() < m.OwnFirst() && !baseIsNewer {
		end = max(end, m.OwnFirst())
	}
	return st.next[m.ID] == end && !r.endsLate && m.ID <= st.at.To.Log
}

// add takes over a list of entries. It refuses entries that are too large for the rest of the page.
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
	if len(entries) < cap(entries)/2 { // the page does not count unused capacity
		entries = slices.Clone(entries)
	}
	if last := len(p.Runs) - 1; last >= 0 && p.Runs[last].Log == m.ID {
		p.Runs[last].Entries = append(p.Runs[last].Entries, entries...)
	} else {
		p.Runs = append(p.Runs, api.PrefixRun{Name: m.Name, Log: m.ID, Entries: entries})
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
