package life

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

// fate is what the damage has left of an entry. It is zero if the bucket has an intact copy, or the entry is newer.
type fate struct {
	onlyInBackup bool
	lost         bool // no intact object has it at its LSN
	inBase       bool // an intact object of a cleaned part has its data
	lostInBase   bool // some cleaned part had its data, and has it in no intact object
	untraceable  bool // see [life.untraceable]
}

// place is an LSN of the log that stored it.
type place struct {
	log wpd.LogID
	lsn wpd.LSN
}

// placesIn returns the LSNs that the objects hold. It uses the second decoder, and so no code that repairs.
func placesIn(objects []*object) map[place]bool {
	places := map[place]bool{}
	for _, o := range filter(objects, holdsEntries) {
		for _, s := range o.decoded.Slices {
			for i := range s.Count {
				places[place{wpd.LogID(s.Log), wpd.LSN(s.First + i)}] = true
			}
		}
	}
	return places
}

// findCopies sets the fate of each entry. A damaged object counts as lost whole.
func (l *life) findCopies(all []*object) {
	intact := filter(all, func(o *object) bool { return !o.damaged })
	anywhere := placesIn(intact)
	inBucket := placesIn(filter(intact, func(o *object) bool { return o.dir == l.bucket }))
	l.untraced = filter(all, func(o *object) bool { return l.untraceable(o, all) })
	untraceable := placesIn(l.untraced)
	users := l.users()
	before := placesIn(all)
	for p := range before {
		if !anywhere[p] || untraceable[p] {
			l.lostForGood = true
			l.lostInternal = l.lostInternal || !users[p.log]
		}
	}
	internal := internalData(intact, users)
	internalBefore := internalData(all, users)
	for _, e := range l.entries {
		onlyCleaned := !before[place{e.origin, e.lsn}] // if it is encrypted, no search finds it
		e.fate.inBase = onlyCleaned && !l.lostInternal
		for id, data := range internalBefore {
			isIntact := bytes.Contains(internal[id], []byte(e.data))
			e.fate.inBase = e.fate.inBase || isIntact
			e.fate.lostInBase = e.fate.lostInBase || !isIntact && bytes.Contains(data, []byte(e.data))
		}
		for _, lsn := range []wpd.LSN{e.lsn, max(e.lsn, e.marker)} { // without its marker, it may not be committed
			p := place{e.origin, lsn}
			e.fate.lost = e.fate.lost || !anywhere[p]
			e.fate.onlyInBackup = e.fate.onlyInBackup || anywhere[p] && !inBucket[p]
			e.fate.untraceable = e.fate.untraceable || untraceable[p]
		}
	}
	if l.lostForGood {
		l.note("some entries have no intact copy")
	}
}

// users returns the logs that have stored an entry of the model.
func (l *life) users() map[wpd.LogID]bool {
	users := map[wpd.LogID]bool{}
	for _, e := range l.entries {
		users[e.origin] = true
	}
	return users
}

// hasCopy reports whether the damage has left an intact copy of an entry of g, which is a log of t.
func (l *life) hasCopy(t *topic, g *log, e *entry) bool {
	inOtherLog := t.shared && (e.lsn >= g.cleanedTo || e.fate.lostInBase) // docs/use/guarantees.md: such a cleaned part repairs nothing
	return !l.lostForGood || !e.fate.untraceable && (!e.fate.lost || t.compacted && e.fate.inBase && !inOtherLog)
}

// internalData returns the slices of each log that is not a user's. Each cleaned part is such a log.
func internalData(objects []*object, users map[wpd.LogID]bool) map[wpd.LogID][]byte {
	data := map[wpd.LogID][]byte{}
	for _, o := range filter(objects, holdsEntries) {
		for _, s := range o.decoded.Slices {
			if id := wpd.LogID(s.Log); !users[id] {
				data[id] = append(data[id], o.data[s.Offset:s.Offset+s.Length]...)
			}
		}
	}
	return data
}

// untraceable reports whether the loss of an object is one that docs/use/guarantees.md says cannot be detected: it is
// a damaged fragment from the one on at which a killed node's chain seems to end.
func (l *life) untraceable(o *object, all []*object) bool {
	if !o.damaged || o.dir != l.bucket || !isKind(decoder.Fragment)(o) {
		return false
	}
	return slices.ContainsFunc(all, func(end *object) bool {
		return l.passesForEnd(end, all) && end.decoded.Epoch == o.decoded.Epoch && end.key <= o.key
	})
}

// passesForEnd reports whether o is a deleted fragment of a killed node, and no intact later object or index refers to it.
func (l *life) passesForEnd(o *object, all []*object) bool {
	if !l.killed || !o.deleted || o.dir != l.bucket || !isKind(decoder.Fragment)(o) {
		return false
	}
	epoch := fmt.Sprintf("%016x/", o.decoded.Epoch)
	return !slices.ContainsFunc(all, func(other *object) bool {
		if other.deleted || other.dir != l.bucket {
			return false
		}
		if strings.HasPrefix(other.key, "index/"+epoch) || strings.HasPrefix(other.key, "packs/"+epoch) {
			index, err := decoder.Decode(other.data)
			return err == nil && index.Kind != decoder.Pack && index.N > o.decoded.N
		}
		damagedFragment := other.damaged && isKind(decoder.Fragment)(other)
		return strings.HasPrefix(other.key, "chains/"+epoch) && other.key > o.key && !damagedFragment
	})
}

// contents says which LSNs an object holds.
func contents(o *object) (text string) {
	if holdsEntries(o) {
		for _, s := range o.decoded.Slices {
			text += fmt.Sprintf("; it had [%d, %d) of log %d", s.First, s.First+s.Count, s.Log)
		}
	}
	return text
}
