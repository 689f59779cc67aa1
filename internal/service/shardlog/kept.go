package shardlog

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// A part of a shard belongs to the trash: for each item, the positions that groups or cursors had in its logs. This file
// has the records and their bound, kept_entry.go their stored form, and trash.go fills them.

const (
	// keptBytesMax bounds the positions of a shard. They count against none of the limits of groups and cursors.
	keptBytesMax = 8 << 20
	// positionBytes is what a position counts besides its strings: about its memory, and more than its stored form.
	positionBytes = 96
)

// KeptPosition is a group's offset, or a cursor, in one partition of an item.
type KeptPosition struct {
	Partition int
	Name      string
	LSN       fragment.LSN // that is read next; 0 for a negative offset
	Hold      bool         // of a cursor

	// Of an offset.
	Metadata  string
	Token     string // that the group counts against
	Retention time.Duration
	Mirrored  bool // a mirror has set it, and may replace it
}

// CompareKept orders positions by partition and name.
func CompareKept(a, b KeptPosition) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Name, b.Name))
}

// KeptOutcome counts the groups or cursors of a restore.
type KeptOutcome struct {
	Restored int
	Lowered  int  // of those restored: they had a position beyond the end of a log
	Refused  int  // for example by a limit
	Lost     bool // the positions from the time of the change were no longer there
	Denied   int  // the caller may not change them; a record does not store this
}

// Add adds the outcome in another shard.
func (o *KeptOutcome) Add(other KeptOutcome) {
	o.Restored += other.Restored
	o.Lowered += other.Lowered
	o.Refused += other.Refused
	o.Denied += other.Denied
	o.Lost = o.Lost || other.Lost
}

// KeptMark names an item. Its id is not enough, because a recovery may give out ids again that a shard has seen.
type KeptMark struct {
	ID   fragment.LogID
	Time fragment.Micros
}

// KeptRecord is what a shard has for one item. Its Positions are shared, and must not be changed.
type KeptRecord struct {
	Item      KeptMark
	Owner     string         // of the item
	Positions []KeptPosition // in the order of CompareKept
	Evicted   bool           // the positions had to make room

	// Restored is partition 0 of the logs that have got their positions in this shard; 0: none have.
	Restored fragment.LogID
	Outcome  KeptOutcome
}

func (r KeptRecord) size() (n int) {
	for _, p := range r.Positions {
		n += positionBytes + len(p.Name) + len(p.Metadata) + len(p.Token)
	}
	return n
}

// keptRecords is the records of a shard. The zero value has none. A change cannot be taken back: if its
// entry is not stored, the shard is loaded again.
type keptRecords struct {
	// Seen has the highest id and time of the items whose positions were kept. Those without any have no record.
	Seen KeptMark

	byItem  map[fragment.LogID]KeptRecord
	bytes   int
	changed []fragment.LogID // since the last entry
}

// HasSeen reports whether an item's positions were kept.
func (k *keptRecords) HasSeen(item KeptMark) bool {
	return item.ID <= k.Seen.ID && item.Time <= k.Seen.Time
}

// Get returns an item's record, or an empty one for it.
func (k *keptRecords) Get(item KeptMark) KeptRecord {
	if r, ok := k.byItem[item.ID]; ok && r.Item == item {
		return r
	}
	return KeptRecord{Item: item}
}

// All yields the records in no order.
func (k *keptRecords) All() iter.Seq[KeptRecord] { return maps.Values(k.byItem) }

// Put replaces an item's record, as a change for the next entry. Call Evict once the positions have grown.
func (k *keptRecords) Put(r KeptRecord) {
	k.put(r)
	k.changed = append(k.changed, r.Item.ID)
}

func (k *keptRecords) put(r KeptRecord) {
	if k.byItem == nil {
		k.byItem = map[fragment.LogID]KeptRecord{}
	}
	k.bytes += r.size() - k.byItem[r.Item.ID].size()
	k.byItem[r.Item.ID] = r
}

// Changes grows with each change since the last entry, from 0.
func (k *keptRecords) Changes() int { return len(k.changed) }

// Stored says that an entry has the changes.
func (k *keptRecords) Stored() { k.changed = nil }

// Drop forgets the records of items that have left the trash. No entry records that.
func (k *keptRecords) Drop(gone func(KeptMark) bool) {
	for id, r := range k.byItem {
		if gone(r.Item) {
			k.bytes -= r.size()
			delete(k.byItem, id)
		}
	}
}

// Evict gives up positions until the others are within keptBytesMax, and returns their items. The owner that has the
// most loses its oldest first, so no owner's items push out those of one that has less.
func (k *keptRecords) Evict() (items []fragment.LogID) {
	if k.bytes <= keptBytesMax {
		return nil
	}
	evict := func(r KeptRecord) {
		r.Positions = nil
		r.Evicted = true
		k.Put(r)
		items = append(items, r.Item.ID)
	}
	type share struct {
		bytes   int
		records []KeptRecord // the oldest first
	}
	var shares []*share
	byOwner := map[string]*share{}
	for _, id := range slices.Sorted(maps.Keys(k.byItem)) {
		r := k.byItem[id]
		size := r.size()
		if size > keptBytesMax {
			evict(r) // giving up others would not make room for it
			continue
		}
		if size == 0 {
			continue
		}
		if byOwner[r.Owner] == nil {
			byOwner[r.Owner] = &share{}
			shares = append(shares, byOwner[r.Owner])
		}
		own := byOwner[r.Owner]
		own.bytes += size
		own.records = append(own.records, r)
	}
	for k.bytes > keptBytesMax {
		largest := slices.MaxFunc(shares, func(a, b *share) int { return cmp.Compare(a.bytes, b.bytes) })
		oldest := largest.records[0]
		largest.records = largest.records[1:]
		largest.bytes -= oldest.size()
		evict(oldest)
	}
	return items
}
