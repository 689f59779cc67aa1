package compaction

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// stayDigest sums up what the policy knew of the logs that need a stay's entries.
type stayDigest struct {
	stayKey
	entries fsm.Range
	at      uint64 // no live row lies before this object
	sum     usesSum
}

// usesSum is a digest of uses. A trim changes only starts. A collision of rest only puts off a compaction.
type usesSum struct {
	starts uint64
	rest   uint32
}

// stayDigests holds digests by log, as varints, in about 20 bytes each. The leader has one for every extent with live entries.
type stayDigests []stayBlock

// blockStays is how many digests a stayBlock has at most.
const blockStays = 32

type stayBlock struct {
	digests []byte
	last    fragment.LogID
	// suspects has a bit for each stay whose uses may differ from its digest. Compactor.mu guards it.
	suspects uint32
}

const allSuspects = 1<<blockStays - 1

// digestsOf returns the digests of the stays in which a pass has found a live row.
func digestsOf(stays map[stayKey]noted) stayDigests {
	keys := make([]stayKey, 0, len(stays))
	for k, n := range stays {
		if n.at != nowhere {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(a, b stayKey) int { return cmp.Compare(a.log, b.log) })
	all := make(stayDigests, 0, (len(keys)+blockStays-1)/blockStays)
	var encoded []byte
	for some := range slices.Chunk(keys, blockStays) {
		b := stayBlock{last: some[len(some)-1].log}
		encoded = encoded[:0]
		for i, k := range some {
			n := stays[k]
			encoded = appendDigest(encoded, stayDigest{k, n.entries, n.at, digest(n.uses, n.entries)})
			if shared(k, n.uses) {
				b.suspects |= 1 << i
			}
		}
		b.digests = slices.Clone(encoded)
		all = append(all, b)
	}
	return all
}

// shared reports whether a fork or the trash needs a stay. Their needs shrink without a change of the stay's log, so such a
// stay is always a suspect. A new fork need not be noticed: it frees nothing until its source changes.
func shared(k stayKey, uses []fsm.Use) bool {
	return slices.ContainsFunc(uses, func(u fsm.Use) bool { return u.Trash != nil || u.Log.ID != k.log })
}

func appendDigest(b []byte, d stayDigest) []byte {
	from := uint64(d.entries.From)
	for _, n := range []uint64{uint64(d.log), uint64(d.attachment), from, uint64(d.entries.To) - from, d.at, d.sum.starts - from, uint64(d.sum.rest)} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// all yields the digests with their bits in suspects.
func (b *stayBlock) all() iter.Seq2[uint32, stayDigest] {
	return func(yield func(uint32, stayDigest) bool) {
		left := b.digests
		next := func() uint64 {
			n, size := binary.Uvarint(left)
			left = left[size:]
			return n
		}
		for bit := uint32(1); len(left) > 0; bit <<= 1 {
			var d stayDigest
			d.log = fragment.LogID(next())
			d.attachment = fragment.Attachment(next())
			from := next()
			d.entries = fsm.Range{From: fragment.LSN(from), To: fragment.LSN(from + next())}
			d.at = next()
			d.sum.starts = from + next()
			d.sum.rest = uint32(next())
			if !yield(bit, d) {
				return
			}
		}
	}
}

// changedLogs are the logs whose records have changed since some mark.
type changedLogs struct {
	ids []fragment.LogID // ascending
	all bool             // any may have
}

func changedSince(meta Meta, mark fsm.Mark) (changed changedLogs, next fsm.Mark) {
	meta.View(func(s *fsm.State) {
		var logs iter.Seq2[fragment.LogID, *fsm.Log]
		if logs, changed.all, next = fsm.ChangedLogs(s, mark); changed.all {
			return
		}
		for id := range logs {
			changed.ids = append(changed.ids, id)
		}
	})
	slices.Sort(changed.ids)
	return changed, next
}

// suspect marks the stays of changed logs. It decodes only the blocks that may have one.
func (s stayDigests) suspect(changed changedLogs) {
	if changed.all {
		for i := range s {
			s[i].suspects = allSuspects
		}
		return
	}
	for ids := changed.ids; len(ids) > 0; {
		i := sort.Search(len(s), func(i int) bool { return s[i].last >= ids[0] })
		if i == len(s) {
			return
		}
		b := &s[i]
		for bit, d := range b.all() {
			if _, found := slices.BinarySearch(ids, d.log); found {
				b.suspects |= bit
			}
		}
		passed, _ := slices.BinarySearch(ids, b.last) // that log may have more stays in the next block
		ids = ids[passed:]
		s = s[i+1:]
	}
}

// unchanged reports whether the suspects, or with all every stay, still have the uses of their digests. It clears the
// suspects that do. It holds the metadata's lock for one block at a time.
func (s stayDigests) unchanged(meta Meta, all bool) bool {
	same := true
	for i := 0; same && i < len(s); i++ {
		if b := &s[i]; all || b.suspects != 0 {
			meta.View(func(m *fsm.State) { same = b.unchanged(m, all) })
		}
	}
	return same
}

func (b *stayBlock) unchanged(m *fsm.State, all bool) bool {
	var left uint32
	for bit, d := range b.all() {
		if !all && b.suspects&bit == 0 {
			continue
		}
		uses := m.Uses(d.log, d.attachment)
		if digest(uses, d.entries) != d.sum {
			b.suspects |= bit
			return false
		}
		if shared(d.stayKey, uses) {
			left |= bit
		}
	}
	b.suspects = left
	return true
}
