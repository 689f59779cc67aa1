package recovery

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
)

// beginStays gives each new stay whose attach record is lost its first LSN, before a sealer or the adoption needs it.
// It replaces the chains that it changes, because a Finder remembers them.
func beginStays(s *fsm.State, chains []*offline.FoundChain) {
	byLog := make(map[fragment.LogID][]*offline.FoundStay)
	whole := make(map[fragment.Epoch]bool)
	for i, x := range chains {
		if slices.ContainsFunc(x.Stays, func(stay offline.FoundStay) bool { return stay.First == 0 }) {
			x = new(*x)
			x.Stays = slices.Clone(x.Stays)
			chains[i] = x
		}
		whole[x.Epoch] = x.Written() && !x.Incomplete
		for j := range x.Stays {
			byLog[x.Stays[j].Log] = append(byLog[x.Stays[j].Log], &x.Stays[j])
		}
	}
	for id, stays := range byLog {
		slices.SortFunc(stays, func(a, b *offline.FoundStay) int { return cmp.Compare(a.Attachment, b.Attachment) })
		var last fsm.Extent
		end := fragment.LSN(1) // of the stay before
		if l, known := s.Log(id); known {
			var attached bool
			switch last, attached = l.Last(); {
			case !attached:
				end = l.Origin()
			case last.End != 0:
				end = last.End
			case whole[last.Epoch]: // it is among the stays, or empty
				end = last.First
			default:
				end = fsm.NoEnd
			}
		}
		beginAfter(last, end, stays)
	}
}

// beginAfter begins each stay after the extent last where the one before it ends. If that end is unknown, it is
// fsm.NoEnd, and the stay begins as late as it can: an earlier start could hide entries of the one before.
func beginAfter(last fsm.Extent, end fragment.LSN, stays []*offline.FoundStay) {
	for _, stay := range stays {
		if stay.Attachment < last.Attachment || stay.Attachment == last.Attachment && last.End != 0 {
			continue
		}
		if stay.First == 0 && stay.Attachment > last.Attachment {
			stay.First = min(end, stay.Lowest)
		}
		end = max(stay.First, stay.End)
		if stay.Missing {
			end = fsm.NoEnd
		}
	}
}
