package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/trash"
)

const (
	// requestsAtOnce bounds the objects that are copied or deleted at the same time.
	requestsAtOnce = 256
	// bytesAtOnce bounds their size. Each is in memory twice while it is read back.
	bytesAtOnce = 64 << 20
)

// pass copies what one snapshot of the metadata needs. One goroutine walks the chains, and
// hands the objects to workers.
type pass struct {
	*Config
	state     *fsm.State
	begun     *record
	committed *record // nil until commit
	pruning   pruning // what the commit did to the history
	// missingRuns is how many objects of kept runs the commit found missing.
	missingRuns uint64
	lostObjects []lostObject // that the commit has marked

	workers *errgroup.Group
	memory  *semaphore.Weighted
	suspect map[string]bool // the objects that an earlier pass has marked; read-only

	keptNeeds KeptNeeds // of the target

	// These belong to the goroutine that walks.
	tails     map[uint64]uint64                    // see contents.Tails
	tailEnds  map[fragment.Attachment]fragment.LSN // see end
	cutEnds   map[fragment.Attachment]fragment.LSN // see cutEnd
	latest    map[logOnChain]fragment.Attachment   // by the indexes of unsealed chains
	sizes     map[uint64][]uint64                  // see summary.Sizes
	tailBytes uint64                               // of the entries in the tails
	ahead     lookahead                            // for the tail or the indexes that are being copied

	// So do these, which are for the search for damage.
	covered     map[fragment.Attachment][]fsm.Range // the LSNs that have rows, if all cuts are opened
	unindexed   map[fragment.Epoch]bool             // the chains with a lost index
	mendedParts map[string]bool                     // by the key of the first copy

	mu           sync.Mutex // guards what follows
	report       *Report
	cuts, ofCuts uint64
	damaged      []Damage
	damagedTotal uint64
	lost         []LostEntries // at most damagedKept
}

type logOnChain struct {
	log   fragment.LogID
	chain fragment.Epoch
}

// run returns checkpoint.ErrStale if collection has deleted something that the pass needs.
func (p *pass) run(ctx context.Context) (err error) {
	if p.suspect, err = readMarks(ctx, p.Target); err != nil {
		return err
	}
	if p.previous != nil {
		switch repaired, err := p.someRepaired(ctx); {
		case err != nil:
			return err
		case repaired:
			return errOpenAll
		}
	}
	p.memory = semaphore.NewWeighted(bytesAtOnce)
	p.tails = make(map[uint64]uint64)
	p.tailEnds = make(map[fragment.Attachment]fragment.LSN)
	p.covered = make(map[fragment.Attachment][]fsm.Range)
	p.unindexed = make(map[fragment.Epoch]bool)
	p.mendedParts = make(map[string]bool)
	p.latest = make(map[logOnChain]fragment.Attachment)
	p.sizes = make(map[uint64][]uint64)
	p.cutEnds = make(map[fragment.Attachment]fragment.LSN)
	for c := range p.state.Chains() {
		p.ofCuts += uint64(len(chainmeta.AllCuts(c)))
	}
	p.workers, ctx = errgroup.WithContext(ctx)
	p.workers.SetLimit(requestsAtOnce + 1)
	p.workers.Go(func() error { return p.walk(ctx) })
	return p.workers.Wait()
}

func (p *pass) walk(ctx context.Context) error {
	// The tails come first. Their ends count only if the snapshot is still fresh afterwards,
	// which a long copy of the cuts would make unlikely.
	for c := range p.state.Unsealed() {
		if err := p.copyTail(ctx, c); err != nil {
			return err
		}
	}
	if err := p.checkFresh(ctx); err != nil {
		return err
	}
	// The newest chains are the next to be compacted.
	for _, c := range slices.Backward(slices.Collect(p.state.Chains())) {
		if err := p.copyChain(ctx, c); err != nil {
			return err
		}
	}
	if err := p.checkEnds(); err != nil {
		return err
	}
	if p.ofCluster {
		if err := p.checkHoles(); err != nil {
			return err
		}
	}
	return p.copyHistory(ctx)
}

func (p *pass) checkFresh(ctx context.Context) error {
	return checkpoint.CheckFresh(ctx, p.Source, checkpoint.Of(p.state))
}

// spawn has a worker run f, which holds an object of about so many bytes.
func (p *pass) spawn(ctx context.Context, bytes int, f func() error) error {
	weight := int64(min(bytes, bytesAtOnce))
	if err := p.memory.Acquire(ctx, weight); err != nil {
		return context.Cause(ctx)
	}
	p.workers.Go(func() error {
		defer p.memory.Release(weight)
		return f()
	})
	return nil
}

// copyHistory copies cluster.json, the boots, the incarnations and the records of cluster keys. It runs
// after the chains are walked, so it finds the record of every key that a copied batch needs.
func (p *pass) copyHistory(ctx context.Context) error {
	var have, need map[string]bool
	var there string
	g, asking := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		have, err = historyAndKeyRecords(asking, p.Target)
		return err
	})
	g.Go(func() (err error) {
		need, err = historyAndKeyRecords(asking, p.Source)
		return err
	})
	g.Go(func() (err error) {
		there, err = owner(asking, p.Target, p.state.Cluster().ID.String())
		return err
	})
	if err := g.Wait(); err != nil {
		return err
	}
	need[fragment.ClusterKey], have[fragment.ClusterKey] = true, there == p.state.Cluster().ID.String()
	for key := range need {
		if n, err := fragment.ParseIncarnationKey(key); err == nil && n > p.state.Cluster().Incarnation {
			return fmt.Errorf("the cluster is being restored or recovered (%s): run the backup when that is done", key)
		}
		if have[key] && !p.suspect[key] && !p.Recheck {
			continue
		}
		if err := p.spawn(ctx, 0, func() error { return p.copyJSON(ctx, key, have[key]) }); err != nil {
			return err
		}
	}
	return nil
}

// copyJSON copies one of the objects of copyHistory. listed says that the target has a version of it.
func (p *pass) copyJSON(ctx context.Context, key string, listed bool) error {
	var there []byte
	if listed {
		b, valid, err := p.readJSON(ctx, p.Target, key)
		if err != nil && !errs.Damaged(err) {
			return err
		}
		if valid {
			return p.unmark(ctx, key)
		}
		there = b
	}
	b, valid, err := p.readJSONToCopy(ctx, key)
	switch {
	case !p.ofCluster && key == fragment.ClusterKey && (errs.Damaged(err) || err == nil && !valid):
		return nil // the recovery writes it again
	case err != nil:
		return err
	case !valid && !p.ofCluster && !strings.HasPrefix(key, keys.InUsePrefix): // the recovery makes it history
		p.Logger.Warn("an object is damaged in the backup; no entry and no start depends on it", "object", key)
		return p.store(ctx, key, b, listed)
	case !valid && p.ofCluster && isHistory(p.state, key):
		if !p.suspect[key] {
			p.Logger.Warn("an object is damaged in the cluster's bucket; no entry and no start depends on it", "object", key)
		}
		return p.keepRemains(ctx, key, b)
	case !valid && json.Valid(b):
		return p.salvage(ctx, key, b, errors.New("one of its fields is damaged"), nil)
	case !valid:
		return p.salvage(ctx, key, b, errors.New("it is not JSON"), nil)
	case bytes.Equal(b, there):
		return p.unmark(ctx, key)
	}
	return p.store(ctx, key, b, listed || key == fragment.ClusterKey)
}

// readJSON reads one of the objects of copyHistory, and reports whether it is valid. Errors: fs.ErrNotExist; the store's.
func (p *pass) readJSON(ctx context.Context, store segment.Store, key string) (_ []byte, valid bool, _ error) {
	o, err := checked.Read(ctx, store, checked.Parse(p.state.Cluster().ID, key), checked.Whole)
	if errs.Has[*checked.RecordError](err) {
		return o.Data, false, nil
	}
	return o.Data, err == nil, err
}

// readJSONToCopy is readJSON of the source. A record has no checksum, so two responses must agree before it is copied.
func (p *pass) readJSONToCopy(ctx context.Context, key string) (b []byte, valid bool, err error) {
	b, err = checked.Twice(func() (second []byte, err error) {
		first, _, err := p.readJSON(ctx, p.Source, key)
		if err != nil {
			return first, err
		}
		second, valid, err = p.readJSON(ctx, p.Source, key)
		if err == nil && !bytes.Equal(first, second) {
			err = checked.Doubt(fmt.Errorf("read %s: the store returns other bytes each time", key))
		}
		return second, err
	})
	return b, valid && err == nil, err
}

// isHistory reports whether a key is that of a boot or of an earlier incarnation. Nothing can write such an object again.
func isHistory(s *fsm.State, key string) bool {
	if n, err := fragment.ParseIncarnationKey(key); err == nil {
		return n < s.Cluster().Incarnation
	}
	_, _, err := fragment.ParseBootKey(key)
	return err == nil
}

// historyAndKeyRecords is historyKeys with the records of cluster keys.
func historyAndKeyRecords(ctx context.Context, store segment.Store) (map[string]bool, error) {
	all, err := historyKeys(ctx, store)
	if err != nil {
		return nil, err
	}
	return all, eachKey(ctx, store, keys.InUsePrefix, func(key string) { all[key] = true })
}

// checkEnds reports entries that the metadata know of and a tail does not hold. Nothing
// else shows that the newest fragments of a chain are lost. It reports none on the word of a summary, which
// may lack the extent. Errors: errOpenAll.
func (p *pass) checkEnds() (err error) {
	check := func(l *fsm.Log, e fragment.Epoch, a fragment.Attachment, first, want fragment.LSN) {
		n, unsealed := p.tails[uint64(e)]
		if !unsealed {
			return
		}
		if have := max(p.end(a), first); have < want {
			d := Damage{Object: fragment.ChainKey(e, n), Reason: "the chain ends here, but the metadata know of later entries", Ranges: []Range{}}
			accepted := fsm.ObjectLossAccepted(p.state, d.Object)
			if want > l.First {
				d.Ranges = append(d.Ranges, Range{Log: l.Name, First: max(have, l.First), End: want})
				accepted = fsm.EntryLossAccepted(p.state, e, fsm.LostEntries{Attachment: a, From: max(have, l.First), To: want})
			}
			switch {
			case accepted:
			case p.previous != nil:
				err = errOpenAll
			default:
				p.addDamage(d)
			}
		}
	}
	for l := range p.state.Logs("") {
		for _, x := range l.Shared() {
			check(l, x.Epoch, x.Attachment, x.First, x.End)
		}
		for _, x := range l.AllExtents() {
			// Compaction drops a trimmed extent's rows, and keeps only a log's last state. That
			// state proves that the chain reaches beyond the log's earlier extents.
			if x.End <= l.First && x.Attachment < p.latest[logOnChain{l.ID, x.Epoch}] {
				continue
			}
			check(l, x.Epoch, x.Attachment, x.First, cmp.Or(x.End, l.First))
		}
	}
	return err
}

// forBaseUsers replaces each range of a base by the cleaned parts of the logs that use it.
func (p *pass) forBaseUsers(ranges []Range) []Range {
	for _, r := range ranges {
		if stored, ok := p.state.LogByName(r.Log); ok {
			for _, l := range trash.BaseUsers(p.state, stored.ID) {
				ranges = append(ranges, Range{Log: l.Name, First: l.Start(), End: l.First, Cleaned: true})
			}
		}
	}
	return slices.DeleteFunc(ranges, func(r Range) bool { return fsm.IsBase(r.Log) })
}

func (p *pass) addDamage(d Damage) {
	d.Ranges = p.forBaseUsers(d.Ranges)
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.IndexFunc(p.damaged, func(known Damage) bool { return known.Object == d.Object }); i >= 0 {
		known := &p.damaged[i]
		for _, r := range d.Ranges {
			if len(known.Ranges) < damagedKept && !slices.Contains(known.Ranges, r) {
				known.Ranges = append(known.Ranges, r)
			}
		}
		return
	}
	p.damagedTotal++
	if len(p.damaged) < damagedKept {
		p.damaged = append(p.damaged, d)
	}
}

// count adds to the progress, and returns how many objects the run has stored.
func (p *pass) count(objects, bytes, cuts uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.report.CopiedObjects += objects
	p.report.CopiedBytes += bytes
	p.cuts += cuts
	if p.Progress != nil {
		p.Progress(Progress{Objects: p.report.CopiedObjects, Bytes: p.report.CopiedBytes, Cuts: p.cuts, Of: p.ofCuts})
	}
	return p.report.CopiedObjects
}
