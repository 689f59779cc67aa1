package offline

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// Log is a log as the checkpoint and the chains describe it.
type Log struct {
	ID            fragment.LogID
	Name          string // "" if every record of it is lost
	EntryBytesMax uint32
	Generation    fragment.Generation
	First         fragment.LSN // the first LSN left, as of the checkpoint or a later attachment
	End           fragment.LSN // the LSN after the last that is known
	Extents       []api.Extent // in order; each ends where the next begins
	// Metadata is the log as of the checkpoint, with its settings and holds. It is nil if
	// the log was created later, or if there is no checkpoint.
	Metadata *fsm.Log
	// Fork is nil unless the log is one. Then Extents hold only its own entries.
	Fork *fragment.Fork
	Key  fragment.KeyID // zero unless the log is encrypted
	// Base is nil unless the log has a cleaned part, from First on. Cleanings since the checkpoint do not count.
	Base       *fragment.Base
	Compaction fragment.Compaction
	Import     *fragment.Import // nil unless an import created the log, or the source of this fork
	Term64     uint64           // 0 unless the log's term is too high for Generation
	// MayBeIncomplete says that journals may have acknowledged entries from End on, because the log is on a journal
	// chain that is not sealed. Read ends without an error all the same.
	MayBeIncomplete bool

	places []*place // of the extents
	shared []sharedPlace
	txns   *fragment.TxnState
	// inBackup says that a run of a backup has the log. A run has all commit markers of a transaction or none.
	inBackup bool
}

// Ref returns a reference for Find that identifies the log unambiguously.
func (l *Log) Ref() string { return fmt.Sprintf("%s@%d", l.Name, l.ID) }

// assemble builds the logs from the metadata and the places found in the chains.
func (b *Bucket) assemble(found []*place) []*Log {
	places := make(map[fragment.LogID][]*place)
	all := make(map[fragment.Attachment]*place, len(found))
	for _, p := range found {
		all[p.attachment] = p
		if b.meta.floor(p.log, p.attachment) != nothingNeeded {
			places[p.log] = append(places[p.log], p)
		}
	}
	for id, l := range b.meta.logs {
		places[id] = b.withExtents(l, places[id])
	}
	var logs []*Log
	for _, id := range slices.Sorted(maps.Keys(places)) {
		// Attachments are numbered in ascending order, so this is the order of the extents.
		slices.SortFunc(places[id], func(a, b *place) int { return cmp.Compare(a.attachment, b.attachment) })
		logs = append(logs, b.assembleLog(id, places[id]))
	}
	b.completeForks(logs)
	for _, l := range logs {
		b.share(l, all)
	}
	return logs
}

// withExtents adds the metadata's extents to a log's places. An extent may appear in no object, if nothing was written
// to it yet or all of it is lost.
func (b *Bucket) withExtents(l *fsm.Log, places []*place) []*place {
	found := make(map[fragment.Attachment]*place, len(places))
	for _, p := range places {
		found[p.attachment] = p
	}
	for _, x := range l.Extents {
		p := found[x.Attachment]
		if p == nil {
			i, _ := slices.BinarySearchFunc(b.chains, x.Epoch, func(c *chain, e fragment.Epoch) int { return cmp.Compare(c.epoch, e) })
			c := b.chains[i] // see liveEpochs
			p = &place{position: &position{log: l.ID, attachment: x.Attachment, next: x.First}, chain: c, first: x.First, missing: c.lost != ""}
			places = append(places, p)
		}
		if x.End != 0 {
			p.limit, p.missing = x.End, false
		}
	}
	return places
}

func (b *Bucket) assembleLog(id fragment.LogID, places []*place) *Log {
	l := &Log{ID: id, First: 1, Metadata: b.meta.logs[id], MayBeIncomplete: b.mayBeIncomplete(places), places: places, inBackup: b.run != nil}
	if m := l.Metadata; m != nil {
		l.Name = m.Name
		l.EntryBytesMax = m.Config.EntryBytesMax
		l.Generation = m.Generation
		l.Term64 = m.Term64
		l.First = m.Start()
		l.Key = m.Config.Key
		l.Compaction = m.Config.Compaction
		l.Import = m.Import
	}
	l.Fork, l.Base = forkOf(l.Metadata, places)
	end := l.Fork.Start()
	for i, p := range places {
		if a := p.attached; a != nil && a.Attachment > b.meta.highestAttachment {
			l.Name = a.Name
			l.EntryBytesMax = a.EntryBytesMax
			l.Generation = a.Generation
			l.Term64 = a.Term64
			l.First = max(l.First, a.Trim)
			l.Key = cmp.Or(l.Key, a.Key)
			l.Import = a.Import
			l.Compaction = cmp.Or(a.Cleaning, &fragment.Cleaning{}).Settings
		}
		l.txns = l.txns.Merge(p.txns)
		if p.first == 0 {
			p.first = end
		}
		end = cmp.Or(p.limit, max(p.first, p.next))
		if i > 0 {
			places[i-1].limit = p.first
		}
	}
	l.Base = l.Base.Trimmed(l.First)
	l.End = max(end, l.uncleaned())
	for i, p := range places {
		to := end
		if i+1 < len(places) {
			to = places[i+1].first
		}
		l.Extents = append(l.Extents, api.Extent{Chain: p.chain.epoch, Attachment: p.attachment, From: p.first, To: to})
	}
	return l
}

// Logs returns the logs of the bucket, by name, then id: of several with one
// name, all but the last are deleted ones.
func (b *Bucket) Logs() []*Log {
	logs := slices.Clone(b.logs)
	slices.SortFunc(logs, func(a, b *Log) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return logs
}

// Find finds a log by name, by name@id, or by @id alone. Of several logs with one name it returns the newest. Errors:
// api.ErrNotFound, whose text lists the logs.
func (b *Bucket) Find(ref string) (*Log, error) {
	name, digits, byID := fsm.SplitLogID(ref)
	var found *Log
	if byID {
		id, err := strconv.ParseUint(digits, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%w: log %q: what follows the @ is no log id", api.ErrInvalid, ref)
		}
		for _, l := range b.logs {
			if uint64(l.ID) == id && (name == "" || l.Name == name) {
				found = l
			}
		}
	} else {
		for _, l := range b.logs {
			if l.Name != "" && (l.Name == name || fsm.PartitionName(l.Name, 0) == name) {
				found = l // ids ascend: the last is the newest
			}
		}
	}
	if found == nil {
		return nil, fmt.Errorf("log %q: %w; %s", ref, api.ErrNotFound, b.has())
	}
	return found, nil
}

// has lists the bucket's logs, for an error message.
func (b *Bucket) has() string {
	if len(b.logs) == 0 {
		return "the bucket holds no entries of any log"
	}
	var names []string
	for _, l := range b.Logs() {
		name := l.Name
		if _, isData := fsm.SnapshotOwner(name); isData || fsm.IsBase(name) {
			continue
		}
		if name == "" {
			name = l.Ref()
		}
		names = append(names, name)
	}
	names = slices.Compact(names)
	if n := len(names); n > 10 {
		names = append(names[:10], fmt.Sprintf("and %d more", n-10))
	}
	return "the bucket has " + strings.Join(names, ", ")
}
