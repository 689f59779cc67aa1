package offline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/segment"
)

// Intact is a range of lost entries that other objects still have. A recovery takes them from there, and so does a
// restore from a backup copy.
type Intact struct {
	Log     fragment.LogID `json:"log"`
	Name    string         `json:"name,omitempty"`
	From    fragment.LSN   `json:"from,omitempty"` // [From, To); 0: entries of the log's cleaned part
	To      fragment.LSN   `json:"to,omitempty"`
	In      Location       `json:"in"`      // the first object that has them
	Objects uint64         `json:"objects"` // that have them
}

// searchBucket looks for the lost entries in the other objects of the verified bucket. In a backup copy, those
// include the objects of all runs.
func (v *verifier) searchBucket(ctx context.Context) error {
	// Where an index is lost, the entries are in their own objects, and a recovery is due anyway.
	isCopy := v.Bucket.run != nil
	wanted := v.r.lostEntriesOf(func(p Problem) bool { return isCopy || p.Repair == RepairAccept })
	if len(wanted) == 0 {
		return nil
	}
	holders, err := copies.Holders(ctx, backup.AllObjects(v.store), v.cluster, wanted)
	if err != nil {
		return fmt.Errorf("search for lost entries in other objects: %w", err)
	}
	holders = slices.DeleteFunc(holders, v.neverAcknowledged)
	if !isCopy && len(holders) > 0 {
		if holders, v.r.unusable, err = v.splitByRecovery(ctx, holders); err != nil {
			return fmt.Errorf("rebuild the chains with lost entries in memory: %w", err)
		}
	}
	v.r.addIntact(v.r.Bucket, holders)
	v.r.explainUnusable()
	if err := v.searchOriginals(ctx); err != nil {
		return err
	}
	if len(v.r.Intact) > 0 { // the collector would delete these objects once a loss in the object that replaced them is accepted
		v.r.lostObjects, v.r.lostEntries = nil, nil
	}
	return nil
}

// splitByRecovery divides the entries of some holders into those that a recovery takes, and the rest.
func (v *verifier) splitByRecovery(ctx context.Context, holders []copies.Holder) (taken, rest []copies.Holder, err error) {
	var snapshot bytes.Buffer // a node's metadata change meanwhile
	v.meta.inState(func(s *fsm.State) { err = s.Snapshot(&snapshot) })
	state := fsm.New()
	if err == nil && snapshot.Len() > 0 {
		state, err = fsm.Restore(&snapshot, nil)
	}
	if err != nil {
		return nil, nil, err
	}
	return copies.NewReader(v.store, v.cluster, state).Split(ctx, holders)
}

// explainUnusable says of each problem why an object that has its entries does not help.
func (r *Report) explainUnusable() {
	for i := range r.Problems {
		p := &r.Problems[i]
		lost, ok := p.stored()
		j := slices.IndexFunc(r.unusable, func(h copies.Holder) bool { return overlap(h.Entries, lost) })
		if ok && j >= 0 {
			p.Detail += fmt.Sprintf("; no recovery can use the entries from LSN %d in %s, because the log has gone on without knowing of them, or whether their transaction was committed",
				max(r.unusable[j].From, lost.From), r.unusable[j].Key)
		}
	}
}

// isUnusable reports whether a backup's holder is one that the bucket has too, and that no recovery takes.
func (r *Report) isUnusable(h copies.Holder) bool {
	return slices.ContainsFunc(r.unusable, func(own copies.Holder) bool { return own.Key == h.Key && overlap(own.Entries, h.Entries) })
}

func overlap(a, b copies.Entries) bool {
	return a.Attachment == b.Attachment && a.From < b.To && b.From < a.To
}

// neverAcknowledged reports whether a holder is a fragment beyond the end of its chain. Its LSNs may be among those
// that a sealer has skipped, but no recovery takes it.
func (v *verifier) neverAcknowledged(h copies.Holder) bool {
	e, n, err := fragment.ParseChainKey(h.Key)
	return err == nil && slices.ContainsFunc(v.chains, func(c *chain) bool { return c.epoch == e && c.sealed && n >= c.end })
}

// SearchBackup looks in a backup for what the listed problems lack, and updates their repairs and Next. url is what
// the report calls the backup, without secrets. bucket is the one that was verified, which must be a cluster's own.
// Errors: api.ErrInvalid if the backup is none, or is not of that bucket; the stores'.
func (r *Report) SearchBackup(ctx context.Context, url string, store, bucket segment.Store) error {
	cluster, err := fragment.ParseClusterID(r.Cluster)
	if err != nil {
		return fmt.Errorf("no object of the bucket names its cluster, so no backup can be matched to it: %w", err)
	}
	b, err := copies.Open(ctx, store, bucket, cluster)
	if err != nil {
		return err
	}
	if err := r.compareMetadata(ctx, url, b); err != nil {
		return err
	}
	lost := copies.Lost{Entries: r.lostEntriesOf(Problem.lacksCopy)}
	for _, p := range r.Problems {
		if p.lacksCopy() && p.Kind.unreadable() && !p.isPrefix() {
			lost.Keys = append(lost.Keys, p.keys()...)
		}
	}
	slices.Sort(lost.Keys)
	lost.Keys = slices.Compact(lost.Keys)
	found, err := b.Find(ctx, lost)
	if err != nil {
		return err
	}
	keys, err := differing(ctx, store, bucket, found.Keys)
	if err != nil {
		return err
	}
	r.addCopies(url, keys)
	r.addIntact(url, slices.DeleteFunc(found.Holders, r.isUnusable))
	restores, err := r.searchOriginals(ctx, url, store, bucket)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(r.Backups, func(known Backup) bool { return bucketurl.Parse(known.URL) == bucketurl.Parse(url) })
	if i < 0 {
		i = len(r.Backups)
		r.Backups = append(r.Backups, Backup{})
	}
	recorded := r.Backups[i].Time
	older, err := backup.OlderThan(ctx, store, recorded)
	if err != nil {
		return err
	}
	r.Backups[i] = Backup{URL: url, Time: b.Run().Time, Searched: true}
	if !older.IsZero() {
		r.Backups[i] = Backup{URL: url, Time: recorded, Error: fmt.Sprintf(
			"only an older copy is there, of %s; is the newer one on another disk?", older.Format(backup.TimeLayout))}
	}
	r.Backups[i].Restores = restores
	r.Plan()
	return nil
}

// lacksCopy reports whether a copy of its object would be the better repair of a problem.
func (p Problem) lacksCopy() bool { return p.Repair == RepairAccept || p.Repair == RepairRecover }

func (p Problem) isPrefix() bool { return p.Object == "" || p.Object[len(p.Object)-1] == '/' }

// stored returns the entries that are lost with a problem, as a search wants them.
func (p Problem) stored() (copies.Entries, bool) {
	x, ok := p.LostEntries()
	return copies.Entries{Epoch: p.Chain, Log: p.StoredBy, Attachment: x.Attachment, From: x.From, To: x.To}, ok && p.StoredBy != 0 && p.Kind != KindNewer
}

// lostEntriesOf returns the lost entries of some problems. Forks may have lost the same, which is returned once.
func (r *Report) lostEntriesOf(chosen func(Problem) bool) (all []copies.Entries) {
	seen := make(map[copies.Entries]bool)
	for _, p := range r.Problems {
		if x, ok := p.stored(); ok && chosen(p) && !seen[x] {
			seen[x] = true
			all = append(all, x)
		}
	}
	return all
}

// differing returns the keys whose object in the bucket is not the backup's. A problem may name an intact object, for
// example an index that has lost a part, and a copy of the same bytes would end nothing.
func differing(ctx context.Context, backup, bucket segment.Store, keys []string) (differ []string, _ error) {
	for _, key := range keys {
		ours, _, err := bucket.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
		if errors.Is(err, fs.ErrNotExist) {
			differ = append(differ, key)
			continue
		}
		var theirs []byte
		if err == nil {
			theirs, _, err = backup.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
		}
		if err != nil {
			return nil, errs.Object("read", key, err)
		}
		if !bytes.Equal(ours, theirs) {
			differ = append(differ, key)
		}
	}
	return differ, nil
}

// addCopies makes a copy the repair of each problem that has one of the keys, which are sorted and intact in a backup.
func (r *Report) addCopies(url string, keys []string) {
	for _, key := range keys {
		r.fromBackups = append(r.fromBackups, Copy{From: Location{url, key}, To: Location{r.Bucket, key}})
	}
	for i := range r.Problems {
		p := &r.Problems[i]
		for _, key := range p.keys() {
			if _, intact := slices.BinarySearch(keys, key); intact && p.lacksCopy() {
				p.Repair = RepairCopy
				p.CopyFrom = Location{url, key}
			}
		}
	}
}

// addIntact makes a recovery the repair of each problem that has no copy, and some of whose entries the holders have.
func (r *Report) addIntact(url string, holders []copies.Holder) {
	byAttachment := make(map[fragment.Attachment][]copies.Holder)
	for _, h := range holders {
		byAttachment[h.Attachment] = append(byAttachment[h.Attachment], h)
	}
	for _, list := range byAttachment {
		slices.SortStableFunc(list, func(a, b copies.Holder) int { return cmp.Compare(a.From, b.From) })
	}
	for i := range r.Problems {
		p := &r.Problems[i]
		lost, ok := p.stored()
		if !ok || !p.lacksCopy() {
			continue
		}
		for _, x := range intactWithin(lost, byAttachment[lost.Attachment]) {
			x.Log, x.Name = p.Log, p.Name
			x.In.Bucket = url
			if p.From == 0 { // these are LSNs of pieces
				x.From, x.To = 0, 0
			}
			r.Intact = append(r.Intact, x)
			p.Repair = RepairRecover
		}
	}
}

// intactWithin joins the parts of the holders that lie in the lost entries. The holders are sorted by their first LSN.
func intactWithin(lost copies.Entries, holders []copies.Holder) (ranges []Intact) {
	next, lastKey := lost.From, ""
	for _, h := range holders {
		from, to := max(h.From, next), min(h.To, lost.To)
		if from >= to {
			continue
		}
		if len(ranges) == 0 || from > next {
			ranges = append(ranges, Intact{From: from, In: Location{Key: h.Key}})
			lastKey = ""
		}
		last := &ranges[len(ranges)-1]
		last.To = to
		if h.Key != lastKey {
			last.Objects++
		}
		next, lastKey = to, h.Key
	}
	return ranges
}
