package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// A reader learns of the entries after its position that it will never get. The rows of a round, and the spans that
// compaction leaves of dropped rows, show which they are.

// inFirstRound reports whether the reader has had nothing before this round. It then misses nothing that is gone already.
func (st *prefixStream) inFirstRound() bool {
	return st.at.FirstPass && st.at.From.Epoch == 0 && st.at.From.Log == 0
}

// passTrimmed skips the current log's entries before an LSN. It fails with a *api.PrefixTrimError, and moves nothing, only if
// the reader is certain to lack one of them.
func (st *prefixStream) passTrimmed(page *pageBuilder, r *partReader, to fragment.LSN) error {
	trim := api.PrefixTrim{Name: r.m.Name, Log: r.m.ID, From: st.next[r.m.ID], To: to}
	certain := !st.at.Repeats || !st.at.Inexact && st.at.From.Exact() && r.unread != 0 && r.unread < to
	if st.at.Repeats || r.startsUntraced {
		trim.From = 0
	}
	switch {
	case r.isUnbegun:
	case !certain:
		page.MayHaveMissed = true
	case st.strict && !st.at.FirstPass:
		return &api.PrefixTrimError{Trim: trim}
	default:
		page.Trimmed = append(page.Trimmed, trim)
		page.bytes += itemBytes + len(trim.Name)
	}
	st.advance(r.m.ID, to)
	return nil
}

// mayLackTrimmedRows reports whether a log has moved after entries that are trimmed, and that the scan may not have seen.
// Only their rows tell whether the reader has had them.
func (st *prefixStream) mayLackTrimmedRows(scan *prefixScan, m *fsm.Log) bool {
	if st.inFirstRound() {
		return false
	}
	extents := m.AllExtents()
	for i, x := range extents {
		followsTrimmed := m.Origin() < x.First && x.First <= m.OwnFirst()
		if x.Attachment <= st.moves.attachment || !followsTrimmed || st.next[m.ID] >= x.First {
			continue
		}
		if i == 0 { // the metadata have dropped the earlier extent
			return true
		}
		earlier := extents[i-1].Epoch
		if _, unfinished := scan.end.Next(earlier); unfinished && earlier != x.Epoch {
			return true
		}
	}
	return false
}

// passDeleted skips a log that is deleted, and tells the reader unless it has all of the part.
func (st *prefixStream) passDeleted(page *pageBuilder, p *logPart) {
	id := p.id
	if id < st.at.Log { // an earlier part has told it
		return
	}
	var record *fsm.DeletedLog
	st.s.meta.View(func(m *fsm.State) { record, _ = fsm.Deleted(m, id) })
	unread := p.to == 0 || p.to > st.next[id]
	if unread && record != nil && (!st.inFirstRound() || record.Number > st.at.From.Deleted) {
		page.DeletedLogs = append(page.DeletedLogs, api.DeletedLog{Name: record.Name, Log: id})
		page.DeletedFrom = append(page.DeletedFrom, st.hadBefore(p))
		page.bytes += itemBytes + len(record.Name)
	}
	delete(st.at.Next, id)
	st.enter(id + 1)
}

// hadBefore returns an LSN below which the reader has had the entries of a part's log.
func (st *prefixStream) hadBefore(p *logPart) fragment.LSN {
	if next, seen := st.next[p.id]; seen {
		return next
	}
	if st.inFirstRound() || st.at.Inexact || p.id > st.at.From.Log {
		return 0
	}
	return p.first
}

// mayHaveMissed reports whether the round that ends may have passed over entries without saying so.
func (st *prefixStream) mayHaveMissed(scan *prefixScan) bool {
	if st.scope.Level < api.LevelExactPositions || st.inFirstRound() {
		return false
	}
	var forgotten uint64
	st.s.meta.View(func(m *fsm.State) { forgotten, _ = fsm.Deletions(m) })
	return scan.mayHaveMissed || forgotten > st.at.From.Deleted
}

// addRestOfExtents adds a run for what a log has on a chain after the end that an index with EndsEarly gives. No row may
// stand for those entries, and the log's own stream finds out which of them are lost.
func (s *Service) addRestOfExtents(ctx context.Context, w *window, c *scannedChain, index *fragment.Index, id fragment.LogID) error {
	m, err := s.meta.Log(id)
	if err != nil {
		return err
	}
	state, _ := index.State(id)
	for _, x := range m.AllExtents() {
		if x.Epoch != c.view.Chain.Epoch || x.Attachment < state.Attachment {
			continue
		}
		// The origin says that the entries may reach beyond the round.
		rest := fragment.Span{From: x.First, To: x.End, Origin: fragment.Origin{First: c.from, Last: c.to}}
		if x.Attachment == state.Attachment {
			rest.From = state.End
		}
		if rest.To == 0 {
			end, err := s.knownEnd(ctx, id, 0)
			if err != nil {
				return err
			}
			rest.To = end.lsn
		}
		if rest.From < rest.To {
			w.add(foundRun{key: rowKey{Log: id, Attachment: x.Attachment, LSN: rest.From}, chain: c, first: rest, last: rest})
		}
	}
	return nil
}
