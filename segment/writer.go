package segment

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	bucketlink "github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
)

// Writer writes one chain. It is safe for concurrent use, but the caller must submit each log's batches and notes in
// order.
type Writer struct {
	chain   Chain
	store   Store
	opts    Options
	room    *semaphore.Weighted // bytes that are not durable yet
	uploads *bucketlink.Limit   // may be nil
	segment openSegment
	merging sync.Mutex   // held while cuts are merged
	senders chan sending // unbuffered; idle senders receive from it
	journal *journaling  // nil without Options.Journal
	// overhead is the buffer space that each append takes beyond its batches.
	overhead int

	ctx    context.Context // of creates and cuts; ends when Close gives up
	cancel context.CancelFunc
	live   context.Context // ends with the chain, before ctx does
	end    context.CancelFunc
	wg     sync.WaitGroup

	mu        sync.Mutex
	open      *filling            // takes batches
	closed    []*filling          // full, and waiting for a slot in the window
	last      *carryOver          // of the last fragment sent, for its successor
	inherited inheritance         // of open
	unsettled map[uint64]*filling // all above acked, the open one included
	inFlight  int                 // creates in flight
	partial   int                 // closed fragments above durable that are not full
	durable   uint64              // objects 0..durable are durable
	acked     uint64              // fragments 1..acked are settled; <= durable
	acking    bool                // a goroutine settles acks
	flush     uint64              // fragments up to this one are due at once
	timer     *time.Timer         // calls flushLocked when the open fragment is due
	latency   time.Duration       // of creates, smoothed
	sent      time.Time           // when the last create began
	linger    lingerPolicy        // how long the open fragment waits for more
	burst     burstEstimate       // over how many uploads the batches are spread
	idle      *sync.Cond          // acked or inFlight moved, or err was set
	err       error               // why the chain is over
	sealedAt  uint64              // number of its committed seal; 0: not known

	turn requestbudget.Reservation // of the open fragment; guarded by mu
}

// Create opens a chain by creating its object 0, and returns its writer. fs.ErrExist means that the epoch is or was in
// use.
func Create(ctx context.Context, store Store, c Chain, opts Options) (*Writer, error) {
	c = c.valid()
	opts = opts.withDefaults(c)
	opening := fragment.Encode(fragment.Head{
		Kind: fragment.KindOpening, Epoch: c.Epoch, Nonce: c.Nonce, Cluster: c.Cluster,
		Incarnation: c.Incarnation, Applied: opts.Applied(), Time: now(),
	}, &fragment.Directory{
		Opening:        &fragment.Opening{Node: c.Node, Boot: c.Boot, Window: uint32(c.Window), Type: opts.openingType()},
		Journals:       opts.JournalCopies,
		JournalBuckets: opts.JournalBuckets,
		Level:          opts.Level,
	})
	if err := store.Create(ctx, fragment.ChainKey(c.Epoch, 0), opening.Parts...); err != nil {
		return nil, err
	}
	opts.Metrics.opened()
	w := &Writer{
		chain: c, store: store, opts: opts,
		room:    opts.Room,
		uploads: bucketlink.Of(store).Up,
		open:    newFilling(1),
		senders: make(chan sending),
	}
	w.unsettled = map[uint64]*filling{1: w.open}
	w.segment.init(1, time.Now())
	w.idle = sync.NewCond(&w.mu)
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.live, w.end = context.WithCancel(w.ctx)
	w.timer = time.AfterFunc(time.Hour, w.Wake)
	w.timer.Stop()
	if opts.Journal != nil {
		w.overhead = recordOverhead
		w.startJournal()
	}
	return w, nil
}

// Chain says which chain this is.
func (w *Writer) Chain() Chain { return w.chain }

// Err returns the error that ended the chain, or nil.
func (w *Writer) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Write is any number of batches of one log, together with a change of its state. They go into one fragment and one
// journal record, so a crash keeps all or nothing.
type Write struct {
	// State names the log and its attachment, and says where it ends after the batches. It has no producers.
	State fragment.LogState
	// Batches are stamped, and space was reserved for them.
	Batches []fragment.Batch
	// Bound limits the timestamps of the batches' records. 0 means unknown.
	Bound fragment.TimeBound
	// Ready is roughly how many bytes the client has ready to append, including these. 0 means unknown.
	Ready int
	// Done is settled when the write is durable or, with a Journal, committed.
	Done Waiter
}

// plain reports whether the write is one batch without a change of state. That has a smaller journal record.
func (x *Write) plain() bool {
	return len(x.Batches) == 1 && x.State.Stream == nil && x.State.Kafka == nil && x.State.Txns == nil
}

// Append puts a write into the open fragment, and returns that fragment's number; see After. The writer owns the bytes
// of the batches from then on. It never blocks on the store.
//
// Errors: ErrSealed, ErrClosed, *ForeignError. The chain has then ended, and the caller keeps the batches and their
// reservation.
func (w *Writer) Append(x Write) (uint64, error) {
	size := 0
	for _, b := range x.Batches {
		size += b.Len()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return 0, w.err
	}
	at := time.Now()
	if x.Ready > 0 {
		w.linger.expect(at, x.Ready)
	}
	if w.open.hasOtherAttachment(x.State.Log, x.State.Attachment) || !w.fitsLocked(size) {
		w.closeLocked(true)
	}
	w.makeSpaceLocked(size)
	f := w.touchLocked()
	w.linger.came(at, size)
	w.burst.came(at, size+w.overhead, max(x.Ready-size, 0))
	f.addAtomic(x.State, x.Batches, x.Bound)
	f.observe(x.Done)
	f.reserve(size, w.overhead)
	if j := w.journal; j == nil {
		f.waiters = append(f.waiters, x.Done)
	} else {
		if x.plain() {
			w.recordLocked(f, batchRecordHead(x.State.Log), x.Batches[0].Bytes())
		} else {
			head, body := atomicRecord(f.n, x.State, x.Batches)
			w.recordLocked(f, head, body)
		}
		j.waiters = append(j.waiters, commitWaiter{j.last, x.Done})
	}
	w.flushLocked()
	w.opts.Backlog.Release(int64(size + w.overhead)) // they count again once their fragment is closed
	return f.n, nil
}

// fitsLocked reports whether the open fragment takes a batch of so many bytes.
func (w *Writer) fitsLocked(size int) bool {
	return w.open.empty() || w.open.size()+size <= w.opts.FragmentBytes && !w.largeEnoughLocked()
}

// Note adds a state without a batch to the next fragment: a log's attach record, which must come before anything else
// of the log, or a producer's state. It is flushed with the next batch, or when a caller waits for it. Result and
// errors are those of Append.
func (w *Writer) Note(a *fragment.Attached, s fragment.LogState) (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return 0, w.err
	}
	if w.open.hasOtherAttachment(s.Log, s.Attachment) || !w.open.empty() && w.open.size()+noteBytes(s) > w.opts.FragmentBytes {
		w.closeLocked(true)
	}
	f := w.touchLocked()
	if a != nil {
		f.attached = append(f.attached, *a)
		f.extra += 64 + len(a.Name) + len(a.Attributes) + len(a.Key) + a.Fork.Len() + a.Cleaning.EncodedMax() + a.Import.EncodedMax()
		if a.Topic != nil {
			f.extra += len(a.Topic.Settings)
		}
		if a.Term64 != 0 {
			f.extra += 24 // with its position, and the head of its section
		}
	}
	f.note(s)
	if w.journal != nil {
		w.recordLocked(f, noteRecord(f.n, a, s), nil)
		w.flushLocked()
	}
	return f.n, nil
}

// After settles waiter once fragment n is durable, after the waiters that the fragment already has. If n is already
// settled, it returns true and does not call waiter. Nor does it call waiter if it returns an error: the chain has
// ended, and this writer will never learn whether n is part of it.
func (w *Writer) After(n uint64, waiter Waiter) (settled bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case n <= w.acked:
		return true, nil
	case w.unsettled[n] == nil && w.err != nil:
		return false, w.err
	case w.unsettled[n] == nil:
		return false, fmt.Errorf("wait for fragment %d of chain %d, which takes batches into %d", n, uint64(w.chain.Epoch), w.open.n)
	}
	f := w.unsettled[n] // even if the chain has ended: n may be in flight, and land before the seal
	f.waiters = append(f.waiters, waiter)
	if w.journal != nil {
		w.flush = max(w.flush, n) // the interval is for entries that are acknowledged already
	}
	w.flushLocked()
	return false, nil
}

// touchLocked returns the open fragment, and records the time of its first use.
func (w *Writer) touchLocked() *filling {
	if w.open.since.IsZero() {
		w.open.since = time.Now()
		w.open.lone = w.inFlight == 0 && !w.linger.on(w.open.since)
	}
	return w.open
}

// closeLocked closes the open fragment and begins the next. full says whether it was closed for lack of space.
func (w *Writer) closeLocked(full bool) {
	w.linger.closed(full)
	if !full {
		w.open.partial = true
		w.partial++
	}
	w.opts.Budget.Spend(&w.turn)
	w.open.backlog = w.open.reserved
	w.opts.Backlog.Take(w.open.backlog)
	w.closed, w.inherited = append(w.closed, w.open), w.inherited.next(w.open)
	w.open = newFilling(w.open.n + 1)
	w.unsettled[w.open.n] = w.open
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }
