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
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/visibility"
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
			u.owner, _ = BaseOwner(stored.Name)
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

// BaseOwner returns the log that a base is named after. It returns false if the name is not that of a base.
func BaseOwner(name string) (fragment.LogID, bool) {
	rest, isBase := strings.CutPrefix(name, fsm.BasePrefix)
	owner, _, _ := strings.Cut(rest, "/")
	id, err := strconv.ParseUint(owner, 10, 64)
	if !isBase || err != nil {
		return 0, false
	}
	return fragment.LogID(id), true
}

func (o *Originals) add(s *fsm.State, u user) {
	o.users = append(o.users, u)
	ids := u.lineage()
	if earlier := visibility.EarlierBase(u.attributes); earlier != nil {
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
	o.bucket = bucket
	o.backup = backup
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
	choices := []*fragment.Base{visibility.EarlierBase(u.attributes).Trimmed(u.Start()), o.earlierInRun(u), nil}
	for _, earlier := range slices.Compact(choices) {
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
