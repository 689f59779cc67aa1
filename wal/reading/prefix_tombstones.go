package reading

import (
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A stream that resumes gets a newer base from its start, so its LSN does not tell which tombstones the reader has had.
// The position does: it has the last tombstone of each log, until a base before its point has dropped that.

// neededFrom returns the api.Deletions.NeededFrom of a log that the stream meets for the first time.
func (st *prefixStream) neededFrom(id fragment.LogID) fragment.LSN {
	return max(st.at.Passed[id]+1, st.s.cleanedBefore(id, st.at.From))
}

// cleanedBefore returns how far a log was cleaned before a point. A reader at that point has passed all tombstones
// below the result, even if it gets a newer base from its start.
func (s *Service) cleanedBefore(id fragment.LogID, point api.PrefixPoint) (lsn fragment.LSN) {
	s.meta.View(func(state *fsm.State) {
		m, ok := state.Log(id)
		if !ok {
			return
		}
		if m.Import != nil { // this log never had the tombstones that expired in its source
			lsn = m.Import.Cleaned.Dropped + 1
		}
		if m.Base != nil && m.Base.Log <= point.Base {
			lsn = max(lsn, m.Base.To)
		} else if stored, ok := state.Log(m.Base.ID()); ok {
			lsn = max(lsn, visibility.EarlierEnd(stored.Config.Attributes, point.Base))
		}
	})
	return lsn
}

func compactedByKey(m *fsm.Log) bool { return m.Config.Compaction.Enabled || m.Base != nil }

// lastTombstone returns the LSN of the last tombstone that the reader of a page has passed, even an expired one; 0: none.
func lastTombstone(m *fsm.Log, page api.FilterPage) (lsn fragment.LSN) {
	if !compactedByKey(m) {
		return 0
	}
	if dropped := page.Cleaned.DroppedTombstone; dropped < page.Next {
		lsn = dropped
	}
	for _, e := range slices.Backward(page.Matches) {
		if e.Tombstone() {
			return max(lsn, e.LSN)
		}
	}
	return lsn
}

// notePassed records that the reader needs no tombstone of a log up to an LSN.
func (st *prefixStream) notePassed(m *fsm.Log, lsn fragment.LSN) {
	before, listed := st.at.Passed[m.ID]
	full := !listed && len(st.at.Passed) >= api.PrefixPassedMax
	if lsn <= before || full || st.scope.Level < api.LevelExactPositions {
		return
	}
	if st.at.Passed == nil {
		st.at.Passed = make(map[fragment.LogID]fragment.LSN)
	}
	st.at.Passed[m.ID] = lsn
}

// forgetPassed drops the logs for which cleanedBefore says as much. That is certain only for an expired tombstone,
// because a base keeps few of the earlier ends. A full position makes do with a cleaned one.
func (st *prefixStream) forgetPassed() {
	if len(st.at.Passed) == 0 {
		return
	}
	full := len(st.at.Passed) >= api.PrefixPassedMax
	st.s.meta.View(func(state *fsm.State) {
		maps.DeleteFunc(st.at.Passed, func(id fragment.LogID, lsn fragment.LSN) bool {
			m, exists := state.Log(id)
			switch {
			case !exists:
				return true
			case m.Base == nil || m.Base.Log > st.at.From.Base:
				return false
			}
			return lsn <= m.Base.Dropped || full && lsn < m.Base.To
		})
	})
}
