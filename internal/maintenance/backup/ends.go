package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// The metadata lack the end of an extent that a seal has ended, which is the last one of nearly every idle log. So the
// summary carries those ends from run to run, and a pass keeps in maps only the ends that it has read itself.

// endList is summary.Ends, sorted by attachment. In JSON it is an object with a member for each.
type endList []extentEnd

type extentEnd struct {
	attachment fragment.Attachment
	end        fragment.LSN
}

// sorted sorts the list in place, and keeps the highest end of each attachment.
func (l endList) sorted() endList {
	slices.SortFunc(l, func(a, b extentEnd) int {
		return cmp.Or(cmp.Compare(a.attachment, b.attachment), cmp.Compare(b.end, a.end))
	})
	return slices.CompactFunc(l, func(a, b extentEnd) bool { return a.attachment == b.attachment })
}

// of returns 0 for an attachment that the list lacks.
func (l endList) of(a fragment.Attachment) fragment.LSN {
	i, found := slices.BinarySearchFunc(l, a, func(x extentEnd, a fragment.Attachment) int { return cmp.Compare(x.attachment, a) })
	if !found {
		return 0
	}
	return l[i].end
}

func (x extentEnd) appendJSON(b []byte) []byte {
	b = append(b, '"')
	b = strconv.AppendUint(b, uint64(x.attachment), 10)
	b = append(b, '"', ':')
	return strconv.AppendUint(b, uint64(x.end), 10)
}

// leftAligned pads a number with zeros, so that numbers compare as their digits do.
func leftAligned(a fragment.Attachment) fragment.Attachment {
	for a != 0 && a < 1e18 {
		a *= 10
	}
	return a
}

// MarshalJSON implements json.Marshaler. The members are sorted by their names, as those of a map are.
func (l endList) MarshalJSON() ([]byte, error) {
	l = slices.Clone(l)
	slices.SortFunc(l, func(a, b extentEnd) int {
		return cmp.Or(cmp.Compare(leftAligned(a.attachment), leftAligned(b.attachment)), cmp.Compare(a.attachment, b.attachment))
	})
	b := []byte{'{'}
	for i, x := range l {
		if i > 0 {
			b = append(b, ',')
		}
		b = x.appendJSON(b)
	}
	return append(b, '}'), nil
}

// UnmarshalJSON implements json.Unmarshaler. The members may have any order.
func (l *endList) UnmarshalJSON(b []byte) error {
	members := bytes.TrimSpace(bytes.Trim(b, "{}"))
	if len(members) == 0 || string(b) == "null" {
		return nil
	}
	all := make(endList, 0, bytes.Count(members, []byte(","))+1)
	for member := range bytes.SplitSeq(members, []byte(",")) {
		name, value, _ := bytes.Cut(member, []byte(":"))
		attachment, nameErr := strconv.ParseUint(string(bytes.Trim(bytes.TrimSpace(name), `"`)), 10, 64)
		end, valueErr := strconv.ParseUint(string(bytes.TrimSpace(value)), 10, 64)
		if nameErr != nil || valueErr != nil {
			return fmt.Errorf("ends has %.60q; want an attachment and an LSN", member)
		}
		all = append(all, extentEnd{fragment.Attachment(attachment), fragment.LSN(end)})
	}
	*l = all.sorted()
	return nil
}

// cutEnd returns where the copy of an extent ends without the tails; 0 if that is not known.
func (p *pass) cutEnd(a fragment.Attachment) fragment.LSN {
	if p.previous == nil {
		return p.cutEnds[a]
	}
	return max(p.cutEnds[a], p.previous.Ends.of(a))
}

// end is cutEnd with the tails.
func (p *pass) end(a fragment.Attachment) fragment.LSN { return max(p.cutEnd(a), p.tailEnds[a]) }

// reach notes that the copy of an extent reaches an LSN.
func (p *pass) reach(log fragment.LogID, a fragment.Attachment, end fragment.LSN) {
	if _, live := p.state.Floor(log, a); live {
		p.tailEnds[a] = max(p.tailEnds[a], end)
	}
}

// reachInCut is reach, for what an index says.
func (p *pass) reachInCut(log fragment.LogID, a fragment.Attachment, end fragment.LSN) {
	if end <= p.cutEnd(a) { // each index repeats the states of its chain's idle logs
		return
	}
	if _, live := p.state.Floor(log, a); live {
		p.cutEnds[a] = end
	}
}

// neededEnds returns summary.Ends without those of some chains, and about how many bytes each chain has in it.
func (p *pass) neededEnds(omitted map[fragment.Epoch]bool) (ends endList, sizes map[fragment.Epoch]int) {
	ends = make(endList, 0, p.state.LogCount())
	sizes = make(map[fragment.Epoch]int)
	var member []byte
	add := func(e fragment.Epoch, x extentEnd) {
		if x.end > 0 && !omitted[e] {
			ends = append(ends, x)
			member = x.appendJSON(member[:0])
			sizes[e] += len(member) + len(",")
		}
	}
	note := func(e fragment.Epoch, a fragment.Attachment, end fragment.LSN) {
		if _, unsealed := p.tails[uint64(e)]; unsealed || end == 0 {
			add(e, extentEnd{a, p.cutEnd(a)})
		}
	}
	for l := range chainmeta.LogsAndTrash(p.state) { // a restore from the trash makes a log with the same extents
		for _, x := range l.Shared() {
			note(x.Epoch, x.Attachment, x.End)
		}
		for _, x := range l.AllExtents() {
			note(x.Epoch, x.Attachment, x.End)
			if x.End > 0 && x.Attachment < p.latest[logOnChain{l.ID, x.Epoch}] { // see checkEnds
				add(x.Epoch, extentEnd{x.Attachment, trimmedEnd(l, x)})
			}
		}
	}
	return ends.sorted(), sizes
}

// trimmedEnd returns the end of an extent that is all trimmed, and otherwise 0.
func trimmedEnd(l *fsm.Log, x fsm.Extent) fragment.LSN {
	if x.End <= l.First {
		return x.End
	}
	return 0
}
