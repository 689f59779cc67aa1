package copies

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/entries/lost"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
)

// The originals of a base are the input of its cleaning: the earlier base, and the entries after that. The metadata
// have dropped their extents, so the directories of the objects tell those. The attributes of the base's log describe
// the earlier base. Neither takes a key.

// Undo is a log without a cleaning.
type Undo struct {
	// Log is the record with the originals in place of the base. It starts at the same LSN as before.
	Log *fsm.Log
	// Item is the item of the trash that has the record, or 0.
	Item fragment.LogID
	// Damaged is the base that the log gives up.
	Damaged *fragment.Base
	// Earlier is the log of Log.Base; nil if there is none, or the metadata still have it.
	Earlier *fsm.Log
	// Entries are the originals. InBucket and InBackup are the keys of the objects that have them, in order.
	Entries            []Entries
	InBucket, InBackup []string
	// Lost are the log's LSNs whose originals are intact nowhere, in order.
	Lost []fsm.Range

	earlierLost bool // a piece of Log.Base is intact nowhere
}

// Originals is a search for the originals of some bases. It refers to records of the metadata, but not to the state.
type Originals struct {
	cluster fragment.ClusterID
	chains  []*fsm.Chain
	users   []user
	// records has the logs that may have stored originals; nil for one that is not even in the trash.
	records    map[fragment.LogID]*fsm.Log
	bases      map[fragment.LogID]*fsm.Log // the logs of all bases
	lastBackup time.Time

	bucket, backup segment.Store
	run            *IntactRun                   // of backup; may be nil
	stays          map[fragment.LogID][]Entries // by attachment
	checked        map[Entries]holding
}

// user is a log, maybe in the trash, whose base is damaged.
type user struct {
	*fsm.Log
	item       fragment.LogID
	owner      fragment.LogID // that was cleaned; 0 if that is not known
	attributes string         // of the base's log
}

// holding is where some entries are intact.
type holding struct {
	inBucket, inBackup []Holder
	lost               []Entries
}

// NewOriginals prepares a search. It leaves out the ids that are no base, and the bases with an accepted loss.
func NewOriginals(s *fsm.State, damaged []fragment.LogID) *Originals {
	o := &Originals{cluster: s.Cluster().ID, chains: slices.Collect(s.Chains()), records: make(map[fragment.LogID]*fsm.Log)}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(damaged))) {
		var u user
		if stored, ok := s.Log(id); ok {
			if len(fsm.AcceptedLosses(s, stored)) > 0 {
				continue
			}
			u.owner = ownerOf(stored.Name)
			u.attributes = stored.Config.Attributes
		}
		for u.Log = range s.BaseUsers(id) {
			o.add(s, u)
		}
		for item, p := range s.TrashSharing(id) {
			u.Log = item.Logs[p].Log
			u.item = item.ID
			if u.Base.ID() == id {
				o.add(s, u)
			}
		}
	}
	o.lastBackup = time.UnixMicro(int64(s.LastBackup().Time))
	o.bases = make(map[fragment.LogID]*fsm.Log)
	for l := range s.Logs(fsm.BasePrefix) {
		o.bases[l.ID] = l
	}
	return o
}

// ownerOf returns the log that a base is named after, or 0.
func ownerOf(name string) fragment.LogID {
	owner, _, _ := strings.Cut(strings.TrimPrefix(name, fsm.BasePrefix), "/")
	id, err := strconv.ParseUint(owner, 10, 64)
	if err != nil {
		return 0
	}
	return fragment.LogID(id)
}

func (o *Originals) add(s *fsm.State, u user) {
	o.users = append(o.users, u)
	ids := u.lineage()
	if earlier := lost.EarlierBase(u.attributes); earlier != nil {
		ids = append(ids, earlier.Log)
	}
	for _, id := range ids {
		o.records[id], _ = s.Log(id)
		for item, p := range s.TrashSharing(id) {
			if l := item.Logs[p].Log; l.ID == id {
				o.records[id] = l
			}
		}
	}
}

// lineage returns the log, its source, the source's source and so on.
func (u user) lineage() []fragment.LogID {
	ids := []fragment.LogID{u.ID}
	if u.Fork != nil {
		for _, a := range u.Fork.Ancestors {
			ids = append(ids, a.Log)
		}
	}
	return ids
}

// Find returns an Undo for each user of the bases that gains by one. backup may be nil. Unless no base
// has a user, it reads the directory of every fragment and pack, and the originals.
// Errors: *fragment.VersionError; the stores'.
func (o *Originals) Find(ctx context.Context, bucket, backup segment.Store) (all []Undo, _ error) {
	if len(o.users) == 0 {
		return nil, nil
	}
	o.bucket, o.backup = bucket, backup
	o.checked = make(map[Entries]holding)
	if err := o.findStays(ctx); err != nil {
		return nil, fmt.Errorf("search for the originals of a base: %w", err)
	}
	for _, u := range o.users {
		undo, err := o.best(ctx, u)
		if err != nil {
			return nil, fmt.Errorf("search for the originals of the base of log %q: %w", u.Name, err)
		}
		if undo != nil {
			all = append(all, *undo)
		}
	}
	return all, nil
}

// best returns the Undo that leaves the fewest LSNs lost; nil if the log should keep its base.
func (o *Originals) best(ctx context.Context, u user) (best *Undo, _ error) {
	// The originals of an earlier base may still be there too, so the last choice is none.
	for _, earlier := range slices.Compact([]*fragment.Base{lost.EarlierBase(u.attributes).Trimmed(u.Start()), o.earlierInRun(u), nil}) {
		undo, ok := o.plan(u, earlier)
		if !ok {
			continue
		}
		if err := o.locate(ctx, &undo); err != nil {
			return nil, err
		}
		switch {
		case undo.earlierLost:
		case len(undo.Lost) == 0:
			return &undo, nil
		case len(undo.InBackup) > 0 && (best == nil || undo.lackingLSNs() < best.lackingLSNs()):
			best = &undo
		}
	}
	if best == nil {
		return nil, nil
	}
	if ok, err := o.mayGiveUp(ctx, u); !ok {
		return nil, err
	}
	return best, nil
}

func (o *Originals) findStays(ctx context.Context) (err error) {
	if o.backup != nil {
		if o.run, err = OpenIntactRun(ctx, o.backup); err != nil {
			return err
		}
	}
	logs := make(map[fragment.LogID]bool)
	for _, u := range o.users {
		if b := o.earlierInRun(u); b != nil {
			logs[b.Log] = true
		}
	}
	for id := range o.records {
		logs[id] = true
	}
	o.stays = make(map[fragment.LogID][]Entries)
	for _, c := range o.chains {
		for _, store := range []segment.Store{o.bucket, o.backup} {
			if store == nil {
				continue
			}
			found, err := reindex.FindStays(ctx, store, reindex.Search{Chain: segment.Chain{Cluster: o.cluster, Epoch: c.Epoch}, Seal: c.Seal.At}, logs)
			if err != nil {
				return err
			}
			for _, x := range found {
				o.stays[x.Log] = append(o.stays[x.Log], Entries{Epoch: c.Epoch, Log: x.Log, Attachment: x.Attachment, From: x.From, To: x.To})
			}
		}
	}
	for id, stays := range o.stays { // of a stay that both stores have, the one that begins first counts
		slices.SortFunc(stays, func(a, b Entries) int {
			return cmp.Or(cmp.Compare(a.Attachment, b.Attachment), cmp.Compare(a.From, b.From))
		})
		o.stays[id] = slices.CompactFunc(stays, func(a, b Entries) bool { return a.Attachment == b.Attachment })
	}
	return nil
}

// extents returns the extents in which a log has stored the LSNs [from, to). It reports false if the first has left no trace.
func (o *Originals) extents(log fragment.LogID, key fragment.KeyID, from, to fragment.LSN) (all []fragment.SharedExtent, whole bool) {
	for _, s := range slices.Backward(o.stays[log]) {
		if from < to && s.From < to {
			all = append(all, fragment.SharedExtent{Log: log, Epoch: s.Epoch, Attachment: s.Attachment, First: s.From, End: to, Key: key})
			to = s.From
		}
	}
	slices.Reverse(all)
	return all, to <= from
}

// plan returns the records that a log would have with an earlier base, which may be nil. Entries that have left no
// trace are given to a neighbouring extent of the same log, which has then lost them.
func (o *Originals) plan(u user, earlier *fragment.Base) (_ Undo, ok bool) {
	l := *u.Unpacked()
	l.Base = earlier
	l.First = u.Start()
	undo := Undo{Log: &l, Item: u.item, Damaged: u.Base}
	if earlier != nil {
		l.First = earlier.To
		if !u.mayNeed(earlier.Key) || !o.planEarlier(u, &undo) {
			return undo, false
		}
	}
	kept := slices.Concat(u.Shared(), sharedOf(u.Log))
	end := u.First
	if len(kept) > 0 {
		end = kept[0].First
	}
	dropped, ok := o.dropped(u, l.First, end, kept)
	if !ok {
		return undo, false
	}
	if len(kept) > 0 && kept[0].First < end {
		beginAt(&l, kept[0].First)
	}
	own := slices.IndexFunc(dropped, func(x fragment.SharedExtent) bool { return x.Log == l.ID })
	if own < 0 {
		own = len(dropped)
	}
	l.Extents = append(ownOf(dropped[own:]), l.Extents...)
	if own > 0 {
		fork := *l.Fork
		fork.Shared = slices.Concat(dropped[:own], fork.Shared)
		l.Fork = &fork
	}
	undo.need(slices.Concat(dropped, kept), l.First, u.First)
	return undo, true
}

// beginAt moves the start of a log's first extent, in a copy of the extents.
func beginAt(l *fsm.Log, first fragment.LSN) {
	if len(l.Shared()) == 0 {
		l.Extents = slices.Clone(l.Extents)
		l.Extents[0].First = first
		return
	}
	fork := *l.Fork
	fork.Shared = slices.Clone(fork.Shared)
	fork.Shared[0].First = first
	l.Fork = &fork
}

// planEarlier adds the log of the earlier base.
func (o *Originals) planEarlier(u user, undo *Undo) (whole bool) {
	b := undo.Log.Base
	if l := cmp.Or(o.records[b.Log], o.bases[b.Log]); l != nil {
		undo.need(sharedOf(l), 1, b.Tail)
		return true
	}
	extents, whole := o.extents(b.Log, b.Key, 1, b.Tail)
	undo.need(extents, 1, b.Tail)
	undo.Earlier = &fsm.Log{
		ID: b.Log, Name: fsm.BaseName(u.owner, uint64(b.Log)), ConfigVersion: 1, First: 1, Created: b.Time, Extents: ownOf(extents),
		Config: fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Key: b.Key, Attributes: lost.WithEarlierBase(u.attributes, nil)},
	}
	return whole
}

// dropped returns the extents of a log's LSNs [from, to), which it or its ancestors have stored. It may move the start
// of the first of kept, which follow them.
func (o *Originals) dropped(u user, from, to fragment.LSN, kept []fragment.SharedExtent) (all []fragment.SharedExtent, ok bool) {
	for _, id := range u.lineage() {
		// A log without a record counts as no fork. What it has not stored itself is then not found.
		start := fragment.LSN(1)
		key := u.Base.Key
		keyKnown := id == u.owner || u.Config.Key.IsZero()
		if l := o.records[id]; l != nil {
			start = l.Fork.Start()
			key, keyKnown = l.Config.Key, true
		} else if u.owner != 0 && id > u.owner { // it was forked after the cleaning
			continue
		}
		if start = max(start, from); start >= to {
			continue
		}
		extents, whole := o.extents(id, key, start, to)
		switch {
		case !keyKnown || !u.mayNeed(key):
			return nil, false
		case whole:
		case o.records[id] == nil: // the rest may be its source's
			return nil, false
		case len(extents) > 0:
			extents[0].First = start
		case len(all) == 0 && len(kept) > 0 && kept[0].Log == id:
			kept[0].First = start
		default:
			return nil, false
		}
		all = append(extents, all...)
		to = start
	}
	return all, to <= from
}

// mayNeed reports whether a log may come to depend on a key. One that it does not need yet may have been erased.
func (u user) mayNeed(key fragment.KeyID) bool { return key.IsZero() || slices.Contains(u.Keys(), key) }

// sharedOf returns a log's own extents as a fork would have them.
func sharedOf(l *fsm.Log) (all []fragment.SharedExtent) {
	for _, x := range l.AllExtents() {
		all = append(all, fragment.SharedExtent{Log: l.ID, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, End: cmp.Or(x.End, fsm.NoEnd)})
	}
	return all
}

// ownOf is the reverse of sharedOf.
func ownOf(extents []fragment.SharedExtent) (all []fsm.Extent) {
	var previous fragment.Attachment
	for _, x := range extents {
		all = append(all, fsm.Extent{Epoch: x.Epoch, Attachment: x.Attachment, Previous: previous, First: x.First, End: x.End})
		previous = x.Attachment
	}
	return all
}

// need adds the LSNs [from, to) of some extents to the originals.
func (u *Undo) need(extents []fragment.SharedExtent, from, to fragment.LSN) {
	for _, x := range extents {
		if from, to := max(from, x.First), min(to, x.End); from < to {
			u.Entries = append(u.Entries, Entries{Epoch: x.Epoch, Log: x.Log, Attachment: x.Attachment, From: from, To: to})
		}
	}
}

// locate sets the keys of an Undo, and what those objects lack.
func (o *Originals) locate(ctx context.Context, u *Undo) error {
	// All at once, so that each chain is read once.
	wanted := slices.DeleteFunc(slices.Clone(u.Entries), func(x Entries) bool {
		_, known := o.checked[x]
		return known
	})
	inBucket, err := o.holders(ctx, o.bucket, wanted)
	if err != nil {
		return err
	}
	inBackup, err := o.holders(ctx, o.backup, without(wanted, inBucket))
	if err != nil {
		return err
	}
	bucketHas, backupHas := byAttachment(inBucket), byAttachment(inBackup)
	for _, x := range wanted {
		h := holding{inBucket: within(bucketHas[x.Attachment], x), inBackup: within(backupHas[x.Attachment], x)}
		h.lost = without([]Entries{x}, slices.Concat(h.inBucket, h.inBackup))
		o.checked[x] = h
	}
	for _, x := range u.Entries {
		h := o.checked[x]
		for _, gone := range h.lost {
			if u.Log != nil && gone.Log == u.Log.Base.ID() {
				u.earlierLost = true
			} else {
				u.lose(gone)
			}
		}
		u.InBucket = appendKeys(u.InBucket, h.inBucket)
		u.InBackup = appendKeys(u.InBackup, h.inBackup)
	}
	u.InBucket = slices.Compact(slices.Sorted(slices.Values(u.InBucket)))
	u.InBackup = slices.Compact(slices.Sorted(slices.Values(u.InBackup)))
	return nil
}

// within returns the holders that have any of x.
func within(holders []Holder, x Entries) []Holder {
	return slices.DeleteFunc(slices.Clone(holders), func(h Holder) bool { return h.To <= x.From || x.To <= h.From })
}

// holders is Holders without the fragments from a chain's seal on, for a store that may be nil.
func (o *Originals) holders(ctx context.Context, store segment.Store, wanted []Entries) ([]Holder, error) {
	if store == nil {
		return nil, nil
	}
	found, err := Holders(ctx, store, o.cluster, wanted)
	return slices.DeleteFunc(found, func(h Holder) bool {
		e, n, err := fragment.ParseChainKey(h.Key)
		i, known := slices.BinarySearchFunc(o.chains, e, func(c *fsm.Chain, e fragment.Epoch) int { return cmp.Compare(c.Epoch, e) })
		return err == nil && known && o.chains[i].State == fsm.ChainSealed && n >= o.chains[i].Seal.At
	}), err
}

func byAttachment(holders []Holder) map[fragment.Attachment][]Holder {
	all := make(map[fragment.Attachment][]Holder)
	for _, h := range holders {
		all[h.Attachment] = append(all[h.Attachment], h)
	}
	return all
}

func appendKeys(keys []string, holders []Holder) []string {
	for _, h := range holders {
		keys = append(keys, h.Key)
	}
	return keys
}
