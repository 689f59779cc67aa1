package offline

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// Finder finds out what chains hold, for a recovery that rebuilds the metadata. It caches its results for sealed
// chains, which never change, so it can be called repeatedly while chains are being sealed. It is not safe for
// concurrent use.
type Finder struct {
	bucket *Bucket
	opts   Options
	known  map[fragment.Epoch]*FoundChain // sealed ones
}

// FoundChain describes a chain and the attachments on it.
type FoundChain struct {
	Epoch   fragment.Epoch
	Opening *fragment.Opening // nil: it was never made, or can't be read
	// Incarnation and Time are those of its first object that can be read; zero:
	// none can.
	Incarnation uint64
	Time        fragment.Micros
	// Highest is the highest incarnation in any object of its writer, and Applied is the highest Raft index in that
	// incarnation.
	Highest, Applied uint64
	End              uint64      // objects [0, End) are the chain
	Sealed           bool        // object End is its seal
	Damaged          bool        // an object that was looked at is missing, damaged or a gap
	Durable          uint64      // objects up to this one were durable, by an index or the base; 0: unknown
	Stays            []FoundStay // by attachment

	// LastAttachments has the highest attachment of each log on the chain, also if Stays leaves
	// it out because the metadata have dropped its extent.
	LastAttachments map[fragment.LogID]fragment.Attachment
	// Journals is how many nodes or buckets keep a journal of the chain; 0 if its opening does not say.
	Journals int
	// JournalBuckets names the journals if they are buckets. JournalNonce is then the nonce of the chain's writer.
	JournalBuckets []fragment.JournalBucket
	JournalNonce   fragment.Nonce
	// Level is the cluster's feature level when the chain was opened; 0 if its opening does not say.
	Level uint64
	// Incomplete says that the chain may have lost an attach record. A gap at its end does not
	// count unless that object was durable: it may stand for the entries of lost journals.
	Incomplete bool
	// Covered is a time before which the writer accepted no entry that lies beyond End, or in a damaged object.
	Covered fragment.Micros

	indexes []indexKey
}

// Written reports whether the chain's writer created any object.
func (x *FoundChain) Written() bool { return x.Opening != nil || x.Incarnation != 0 || x.End > 1 }

// FoundStay is one attachment of a log of which the chain has a record or entries.
type FoundStay struct {
	Log        fragment.LogID
	Attachment fragment.Attachment
	Epoch      fragment.Epoch
	Attached   *fragment.Attached // nil if its record is lost, or lies in a compacted cut
	First      fragment.LSN       // where it begins; 0 if that is lost
	Lowest     fragment.LSN       // if First is lost, the lowest LSN that the stay is known to have reached
	End        fragment.LSN       // after the last entry that is known
	Generation fragment.Generation
	Key        fragment.KeyID // zero unless the log is encrypted
	Missing    bool           // more of it may be lost, at the end of the chain
}

// NewFinder makes a Finder for a bucket. Errors: the store's; fragment.ErrCorrupt and fs.ErrNotExist for cluster.json.
func NewFinder(ctx context.Context, store segment.Store, o Options) (*Finder, error) {
	b := &Bucket{store: store}
	if b.cluster, b.clusterErr = findCluster(ctx, store); b.clusterErr != nil {
		return nil, b.clusterErr
	}
	return &Finder{bucket: b, opts: o, known: make(map[fragment.Epoch]*FoundChain)}, nil
}

// SetBase tells the Finder which metadata the caller starts from. It then reads no key
// before a chain's last compacted cut, and takes the stays there from that cut's index.
// The metadata must not be older than the bucket's collection point, and the caller must
// not ask for a chain that they show retired.
func (f *Finder) SetBase(s *fsm.State) {
	if checkpoint.Of(s) != f.bucket.meta.id {
		clear(f.known)
	}
	f.bucket.meta = metadataOf(s)
}

// Epochs lists the chains of which there is any object, the lowest first.
func (f *Finder) Epochs(ctx context.Context) ([]fragment.Epoch, error) { return f.bucket.epochs(ctx) }

// Find reads chains, and returns the results in the order of epochs. It reads the directory of every object, and one
// slice of each attachment.
func (f *Finder) Find(ctx context.Context, epochs []fragment.Epoch) (all []*FoundChain, err error) {
	unknown := slices.DeleteFunc(slices.Clone(epochs), func(e fragment.Epoch) bool { return f.known[e] != nil })
	chains, err := f.bucket.listChains(ctx, unknown)
	if err != nil {
		return nil, err
	}
	var p Progress
	todo := make(map[fragment.Epoch]*chain)
	for _, c := range chains {
		todo[c.epoch] = c
		p.Of += c.listed.Len()
	}
	defer f.bucket.readAhead(ctx, objectKeys(chains, false))()
	for _, e := range epochs {
		x := f.known[e]
		if c := todo[e]; x == nil {
			if x, err = f.find(ctx, c, &p); err != nil {
				return nil, fmt.Errorf("look at chain %d: %w", uint64(e), err)
			}
			if x.Sealed {
				f.known[e] = x
			}
		}
		all = append(all, x)
	}
	f.opts.reportProgress(p)
	return all, nil
}

func (f *Finder) find(ctx context.Context, c *chain, p *Progress) (*FoundChain, error) {
	x := &FoundChain{Epoch: c.epoch, Durable: c.durable()}
	latest := make(map[fragment.Attachment]lastObject)
	places, err := c.survey(ctx, f.bucket, func(o *segment.Scanned) {
		if p.Objects++; p.Objects%progressEvery == 0 {
			f.opts.reportProgress(*p)
		}
		if !o.Beyond {
			x.noteDamage(o, c.knownDurable())
		}
		if o.Damage != nil || o.Kind != fragment.KindOpening && o.Kind != fragment.KindFragment {
			return // a seal or a gap describes its sealer, not the writer
		}
		x.Journals = max(x.Journals, o.Directory.Journals)
		if len(o.Directory.JournalBuckets) > 0 {
			x.JournalBuckets = o.Directory.JournalBuckets
			x.JournalNonce = o.Head.Nonce
		}
		x.Level = max(x.Level, o.Directory.Level)
		h := o.Head
		if x.Incarnation == 0 {
			x.Incarnation, x.Time = h.Incarnation, h.Time
		}
		byWriter := o.Directory.Recovered == nil
		if byWriter && h.Incarnation > x.Highest {
			x.Highest, x.Applied = h.Incarnation, 0
		}
		if byWriter && h.Incarnation == x.Highest {
			x.Applied = max(x.Applied, h.Applied)
		}
		if !o.Beyond && o.Kind == fragment.KindFragment {
			for _, s := range o.Directory.Slices {
				latest[s.Attachment] = lastObject{o.N, o.Size}
				if byWriter && !x.Damaged && s.TimeMax <= h.Time { // a log's time may be ahead of the writer's clock
					x.Covered = max(x.Covered, s.TimeMax)
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	x.Opening, x.End, x.Sealed, x.indexes = c.opening, c.end, c.sealed, c.indexes
	x.Incomplete = x.Incomplete || c.unseeded
	x.Covered = max(x.Covered, x.Time)
	x.LastAttachments = make(map[fragment.LogID]fragment.Attachment)
	for _, at := range places {
		x.LastAttachments[at.log] = max(x.LastAttachments[at.log], at.attachment)
		if c.start > 0 && at.attached == nil && f.bucket.meta.floor(at.log, at.attachment) == nothingNeeded {
			continue // a compacted index keeps the states of deleted logs and dropped extents
		}
		s := FoundStay{
			Log: at.log, Attachment: at.attachment, Epoch: c.epoch, Attached: at.attached,
			First: at.first, Lowest: at.lowest, End: max(at.first, at.next), Missing: at.missing,
		}
		if at.attached != nil {
			s.Generation, s.Key = at.attached.Generation, at.attached.Key
		}
		x.Stays = append(x.Stays, s)
	}
	slices.SortFunc(x.Stays, func(a, b FoundStay) int { return cmp.Compare(a.Attachment, b.Attachment) })
	return x, f.completeStays(ctx, c.epoch, x.Stays, latest)
}

// lastObject is the last object of a chain that holds a slice of some attachment.
type lastObject struct {
	n    uint64
	size int64
}

// These bound the objects that completeStays reads at the same time, and their size.
const (
	staysAtOnce     = 64
	stayBytesAtOnce = 64 << 20
)

// completeStays calls lastBatches once for each object that has the last slice of some stays.
func (f *Finder) completeStays(ctx context.Context, e fragment.Epoch, stays []FoundStay, latest map[fragment.Attachment]lastObject) error {
	ending := make(map[lastObject][]*FoundStay)
	for i := range stays {
		if last, hasSlice := latest[stays[i].Attachment]; hasSlice {
			ending[last] = append(ending[last], &stays[i])
		}
	}
	memory := semaphore.NewWeighted(stayBytesAtOnce)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(staysAtOnce)
	for _, last := range slices.SortedFunc(maps.Keys(ending), func(a, b lastObject) int { return cmp.Compare(a.n, b.n) }) {
		g.Go(func() error {
			weight := min(last.size, stayBytesAtOnce)
			if err := memory.Acquire(ctx, weight); err != nil {
				return err
			}
			defer memory.Release(weight)
			return f.lastBatches(ctx, e, last.n, ending[last])
		})
	}
	return g.Wait()
}

// noteDamage takes the chain's next object.
func (x *FoundChain) noteDamage(o *segment.Scanned, durable uint64) {
	gap := o.Kind == fragment.KindGap
	followsDamage := x.Damaged && o.Kind != fragment.KindSeal
	lostDurable := gap && o.N <= durable
	if o.Damage != nil || followsDamage || lostDurable {
		x.Incomplete = true
	}
	if o.Damage != nil || gap {
		x.Damaged = true
	}
}

// lastBatches completes stays from their last batches, which are in object n. They have the highest generation, which no
// directory records. Their key id keeps the log encrypted if its attach record is lost. stays are sorted by attachment.
func (f *Finder) lastBatches(ctx context.Context, e fragment.Epoch, n uint64, stays []*FoundStay) error {
	o := segment.ScanOptions{Whole: true}
	if len(stays) == 1 {
		o = segment.ScanOptions{Only: segment.Stay{Log: stays[0].Log, Attachment: stays[0].Attachment}}
	}
	for x, err := range segment.ScanRange(ctx, f.bucket.store, f.bucket.segment(e), n, n+1, o) {
		if err != nil {
			return err
		}
		for _, c := range x.Contents {
			i, found := slices.BinarySearchFunc(stays, c.Attachment, func(s *FoundStay, a fragment.Attachment) int { return cmp.Compare(s.Attachment, a) })
			if found && stays[i].Log == c.Log {
				stays[i].noteBatches(c.Batches)
			}
		}
	}
	return nil
}

func (s *FoundStay) noteBatches(batches []fragment.Batch) {
	for _, b := range batches {
		s.Generation, s.Key = max(s.Generation, b.Generation()), cmp.Or(s.Key, b.KeyID())
	}
}

// Cuts returns a series of consecutive, readable indexes of a chain, starting at object from. They end below the
// chain's end, so the seal's index is not among them, unless the chain has lost objects that only such an index
// describes. It does not matter whether they were committed: each describes its objects correctly.
func (f *Finder) Cuts(ctx context.Context, x *FoundChain, from uint64) (cuts []fragment.Cut, err error) {
	limit := x.End
	if x.Incomplete {
		limit++
	}
	var candidates []string
	for _, k := range x.indexes {
		if k.from >= from && k.to < limit {
			candidates = append(candidates, k.key)
		}
	}
	defer f.bucket.readAhead(ctx, slices.Values(candidates))()
	for next, more := from, true; more; {
		more = false
		for _, k := range slices.Backward(x.indexes) { // the longest first
			if k.from != next || k.to <= next || k.to >= limit {
				continue
			}
			_, size, err := readIndex(ctx, f.bucket.store, f.bucket.segment(x.Epoch), k)
			if errs.Damaged(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			cuts = append(cuts, fragment.Cut{From: k.from, To: k.to, Index: fragment.IndexRef{Key: k.key, Size: uint64(size), Checksum: k.sum}})
			next, more = k.to, true
			break
		}
	}
	return cuts, nil
}
