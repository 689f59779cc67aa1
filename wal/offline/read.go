package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/entries/visibility"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// Entry is one entry of a log.
type Entry struct {
	LSN  fragment.LSN
	Time time.Time // of its append
	fragment.Entry
}

// ReadOptions say what to read of a log.
type ReadOptions struct {
	From  fragment.LSN // the first LSN to read; 0: the first left
	Last  uint64       // start this many entries before the end instead
	To    fragment.LSN // end before this LSN; 0: at the end
	Limit uint64       // end after this many entries; 0: no limit

	// Cleaning, unless nil, gets To and DroppedTombstone of the cleaned part when the read enters that.
	// It is newer than Log.Base if a cleaning overtakes the read.
	Cleaning *api.CleaningInfo
}

// start is the LSN that a read begins at.
func (l *Log) start(o ReadOptions) (fragment.LSN, error) {
	switch {
	case o.Last > 0:
		return l.End - fragment.LSN(min(o.Last, uint64(l.End-l.First))), nil
	case o.From == 0:
		return l.First, nil
	case o.From < l.First:
		return 0, &api.TrimmedError{LSN: o.From, First: l.First}
	case o.From > l.End:
		return 0, &api.BeyondTailError{LSN: o.From, Tail: l.End}
	}
	return o.From, nil
}

// Read yields the committed entries of a log in order, up to Stable. If their object is lost, it takes them from any
// other that still has them, such as the fragments that a lost pack has replaced.
// After an *api.DataLossError it continues past the lost range [From, To).
// If the number of lost entries at the end of a log is unknown, To is only an upper bound. Any other error ends the
// read: *api.TrimmedError, *api.BeyondTailError, *fragment.VersionError, api.ErrKey, or the store's.
//
// If a collection deletes objects meanwhile, Read goes on from a newer checkpoint. It ends
// with *api.TrimmedError or api.ErrNotFound if that shows the rest to be trimmed or deleted.
func (b *Bucket) Read(ctx context.Context, l *Log, o ReadOptions) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		o, err := o, error(nil)
		if o.Last > 0 && l.Transactional() {
			o, err = b.lastCommitted(ctx, l, o)
		}
		from, outside := l.start(o)
		if err = cmp.Or(err, outside); err != nil {
			yield(Entry{}, err)
			return
		}
		r := &reading{ctx: ctx, bucket: b, log: l, next: from, to: l.End, left: cmp.Or(o.Limit, 1<<64-1), yield: yield}
		if l.Base.Holds(from) {
			r.last = o.Last
		}
		if o.To != 0 {
			r.to = min(r.to, o.To)
		}
		for err = r.run(o); isStale(err); err = r.run(o) {
			if err = r.reload(b, o.From == 0 && r.next == from); err != nil {
				break
			}
			if r.next < r.log.First {
				from, r.next = r.log.First, r.log.First
			}
		}
		if err != nil {
			r.fail(fmt.Errorf("read log %s: %w", l.Ref(), err))
		}
	}
}

// run reads from r.next on, using r.bucket. checkpoint.ErrStale means that it needs a newer view.
func (r *reading) run(o ReadOptions) error {
	l := r.log
	r.halted = nil
	r.learnedFrom = 0
	defer r.closeScout()
	if err := r.cleaned(o); err != nil {
		return err
	}
	if err := r.shared(); err != nil {
		return err
	}
	for i, p := range l.places {
		x := l.Extents[i]
		if x.To <= r.next || r.over() {
			continue
		}
		if x.From > r.next { // only the first extent does not begin where another ends
			r.lose(r.next, x.From, fragment.ChainsPrefix(), errNoChain)
		}
		if err := r.place(r.ctx, p, l.Key, x.To); err != nil {
			return err
		}
	}
	if n := len(l.places); n > 0 && l.places[n-1].missing && r.next == l.End && (o.To == 0 || o.To > l.End) {
		r.report(l.End, l.End+visibility.LostUnknown, l.places[n-1].chain.lost, errUnknownEnd)
	}
	return r.halted
}

// reload goes on with a newer view of the bucket b. maySkip says that the read has not begun,
// and may begin at a later trim point.
func (r *reading) reload(b *Bucket, maySkip bool) (err error) {
	if r.bucket, err = b.reopen(r.ctx, r.bucket); err != nil {
		return err
	}
	i, found := slices.BinarySearchFunc(r.bucket.logs, r.log.ID, func(l *Log, id fragment.LogID) int { return cmp.Compare(l.ID, id) })
	if !found {
		return fmt.Errorf("%w: it was deleted meanwhile", api.ErrNotFound)
	}
	if r.log = r.bucket.logs[i]; r.next < r.log.First && !maySkip {
		return &api.TrimmedError{LSN: r.next, First: r.log.First}
	}
	return nil
}

// The reasons for lost entries that no damaged object explains.
var (
	errUnknownEnd = errors.New("objects at the end of the log's last chain can't be read, and it is unknown how many entries they held")
	errNoChain    = fmt.Errorf("the chain that held these entries is gone: %w", fs.ErrNotExist)
	errHole       = fmt.Errorf("nothing holds these entries, and no object is known to be missing: %w", fragment.ErrCorrupt)
	errShort      = fmt.Errorf("the chain ends here, though the log went on: %w", fs.ErrNotExist)
)

// reading is one read. It is the sink of a ledger.
type reading struct {
	ctx    context.Context // of the read; the methods of a sink have none
	bucket *Bucket
	log    *Log
	next   fragment.LSN // that comes next
	to     fragment.LSN // the end
	left   uint64       // entries until the limit
	last   uint64       // ReadOptions.Last, until the base has told where that is
	yield  func(Entry, error) bool
	ended  bool // the caller has stopped, or the limit is reached
	chain  *chain
	halted error // of the staleness check, or of a key; nothing is yielded until the next run

	storedBy  fragment.LogID // the log that stored the place being read
	key       fragment.KeyID // of that log
	decrypter fragment.Decrypter

	learnedFrom fragment.Epoch // see learnTransactions

	scout scout
	seen  *visibility.Lookahead // of a scout, which yields no entries
}

func (r *reading) over() bool { return r.ended || r.halted != nil || r.next >= r.to }

// place reads what one chain holds of the log, up to to.
func (r *reading) place(ctx context.Context, p *place, key fragment.KeyID, to fragment.LSN) error {
	r.chain, r.storedBy, r.key = p.chain, p.log, key
	g := newLedger(r)
	g.only = p.attachment
	st := &position{log: p.log, attachment: p.attachment, next: p.first, limit: to}
	g.stays[p.attachment] = st
	spans := p.spansFrom(r.next)
	beginsInSpans := len(spans) > 0 && spans[0].time != 0 && spans[0].first <= r.next
	if len(p.chain.cuts) > 0 && p.attached == nil && !beginsInSpans {
		if err := r.cuts(ctx, g, st); err != nil {
			return err
		}
	}
	for _, s := range spans {
		if r.over() {
			return nil
		}
		if err := r.objects(ctx, g, st, s.from, s.to); err != nil {
			return err
		}
	}
	g.advanceTo(st, to, p.chain.end)
	return nil
}

// objects reads an attachment's slices in the chain's objects [from, to).
func (r *reading) objects(ctx context.Context, g *ledger, st *position, from, to uint64) error {
	b, o := r.bucket, segment.ScanOptions{Only: segment.Stay{Log: st.log, Attachment: st.attachment}}
	for x, err := range segment.ScanRange(ctx, b.store, b.segment(r.chain.epoch), from, to, o) {
		if err != nil {
			return err
		}
		// A slow sealer can create a recovered fragment in a collected key, from records that never committed.
		if x.Directory != nil && x.Directory.Recovered != nil {
			if err := b.checkFresh(ctx); err != nil {
				return err
			}
		}
		if err := enter(ctx, b.store, g, x); err != nil {
			return err
		}
		if r.over() {
			break
		}
		if isNewer(x.Damage) {
			return cmp.Or(b.checkFresh(ctx), x.Damage)
		}
	}
	return nil
}

// batches implements sink.
func (r *reading) batches(_ *position, n uint64, all []fragment.Batch) {
	key := fragment.ChainKey(r.chain.epoch, n)
	for _, b := range all {
		r.stored(key, b)
	}
}

// stored yields the requested entries of a batch from the object with that key.
func (r *reading) stored(key string, b fragment.Batch) {
	if b.To() <= r.next || r.over() {
		return
	}
	plain, err := r.bucket.decrypt(r.ctx, &r.decrypter, b, r.storedBy, r.key)
	if errors.Is(err, fragment.ErrAuthentication) {
		r.lose(b.From(), b.To(), key, err)
		return
	}
	if err != nil {
		r.halted = err
		return
	}
	if !r.shows(plain) {
		return
	}
	if lsn, err := r.batch(plain); err != nil {
		r.lose(lsn, b.To(), key, err)
	} else if !r.over() {
		r.next = min(b.To(), r.to) // a sparse batch may end with LSNs that have no entry
	}
}

// batch yields the entries of a batch. After an error, those from the returned LSN on can't be decoded.
func (r *reading) batch(b fragment.Batch) (fragment.LSN, error) {
	entries, err := b.Entries()
	if err != nil {
		return b.From(), err
	}
	for lsn := b.From(); !r.over(); lsn++ {
		e, ok := entries.Next()
		if !ok {
			return lsn, entries.Err()
		}
		if lsn = entries.LSN(); lsn < r.next || lsn >= r.to {
			continue
		}
		r.next = lsn + 1
		r.left--
		r.ended = !r.yield(Entry{LSN: lsn, Time: time.UnixMicro(int64(entries.Time())).UTC(), Entry: e}, nil) || r.left == 0
	}
	return 0, nil
}

// lost implements sink.
func (r *reading) lost(st *position, from, to fragment.LSN, at []*loss) {
	switch {
	case len(at) > 0:
		r.loseStored(st, from, to, at[0].key, at[0].err)
	case to == st.limit:
		r.loseStored(st, from, to, fragment.ChainKey(r.chain.epoch, r.chain.end), errShort)
	default:
		r.loseStored(st, from, to, fragment.ChainPrefix(r.chain.epoch), errHole)
	}
}

// duplicate implements sink. Duplicate entries are yielded only once.
func (r *reading) duplicate(*position, uint64, fragment.LSN, fragment.LSN) {}

func (r *reading) lose(from, to fragment.LSN, key string, err error) {
	r.report(max(from, r.next), min(to, r.to), key, err)
}

// report yields a loss, unless a collection may explain it.
func (r *reading) report(from, to fragment.LSN, key string, err error) {
	if from >= to || r.ended || r.halted != nil {
		return
	}
	if r.halted = r.bucket.checkFresh(r.ctx); r.halted != nil {
		return
	}
	r.next = to
	r.fail(&api.DataLossError{Log: r.log.ID, From: from, To: to, Object: key, Err: err})
}

func (r *reading) fail(err error) {
	if !r.ended {
		r.ended = !r.yield(Entry{}, err)
	}
}
