package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/journal"
)

const (
	// window bounds the creates in flight. There is only one unless the batches are full.
	window = 16
	// quickCreate decides how much of the window is used. A full batch that took less widens it, and one
	// that took twice as long narrows it, so that the writer's own load never makes a create look stalled.
	quickCreate = 250 * time.Millisecond
	// slotsMax bounds the slots whose records are not uploaded. They pile up during an outage of the
	// main bucket, and a sealer reads them all.
	slotsMax = 1 << 15
	// stallAfter is how long a small create may take before the member counts as failing. A full
	// batch gets twice as long, and none gets more than stallAfterMax.
	stallAfter    = time.Second
	stallAfterMax = 4 * time.Second
	// quietAfter is how long the writer waits for records before it creates a slot without any, which
	// lets it delete the slots of the last uploads.
	quietAfter = 5 * time.Second
)

// writer stores a chain's records in one bucket. It outlives the calls of Replicate, because a slot
// must get the same bytes however long its create takes. Only Replicate's goroutine may use it.
type writer struct {
	slots       chainSlots
	id          string // of the member
	budget      *requestbudget.Budget
	createPrice float64
	members     int // of the chain

	life     context.Context // ends with the chain's Sender, or with a final error as its cause
	end      context.CancelCauseFunc
	activity *activity
	deleter  *deleter

	state       header   // what the next slot will say
	storedFirst uint64   // state.first in the newest slot
	next        uint64   // the next slot
	lasts       []uint64 // state.last in each slot from state.keep on
	running     []*create
	runningMax  int    // 1 to window
	wasFull     bool   // the newest batch was full, so more records are likely to wait
	acked       uint64 // the records up to it are uploaded, or in the slots up to state.done
}

// activity tells a sweep whether a writer of this process can still add objects.
type activity struct {
	life    context.Context
	pending atomic.Int64 // creates that have begun, and have not succeeded
}

// over reports whether the writer has ended, and has no create whose outcome is unknown.
func (a *activity) over() bool { return a.life.Err() != nil && a.pending.Load() == 0 }

// create is a request in flight. Slot 0 stands for the chain's marker.
type create struct {
	slot        uint64
	header      header
	full        bool
	limit       time.Duration
	waiting     context.Context // ends with the create, or when it has been the oldest for limit
	stopWaiting context.CancelFunc
	stall       *time.Timer // nil until it is the oldest
	ended       atomic.Bool
	err         error         // valid once ended
	took        time.Duration // likewise
}

// becomeOldest starts the time limit. Until then the create may have waited behind others on a slow link.
func (c *create) becomeOldest() { c.stall = time.AfterFunc(c.limit, c.stopWaiting) }

// startWriter begins to create the chain's marker. The writer lives until ctx ends.
func startWriter(ctx context.Context, slots chainSlots, id string, budget *requestbudget.Budget, createPrice float64, members int) *writer {
	w := &writer{slots: slots, id: id, budget: budget, createPrice: createPrice, members: members, state: header{keep: 1, first: 1}, storedFirst: 1, next: 1, runningMax: 1}
	w.life, w.end = context.WithCancelCause(ctx)
	w.activity = &activity{life: w.life}
	w.deleter = startDeleter(w.life, slots, id, w.end)
	w.start(&create{limit: stallAfter}, w.createMarker)
	return w
}

// createMarker lets a sweep find the chain. Its errors are final.
func (w *writer) createMarker() error {
	for attempt := 0; ; attempt++ {
		err := checkIdentity(w.life, w.slots.store, w.id)
		if err == nil {
			err = w.slots.createFlag(w.life, w.slots.markerKey())
		}
		if err == nil || errors.Is(err, journal.ErrDamaged) || retry.Sleep(w.life, retryPause.Delay(attempt)) != nil {
			return err
		}
	}
}

// replicate implements journal.Member.Replicate.
func (w *writer) replicate(src journal.Source) error {
	for starting := true; ; starting = false {
		before := w.acked
		w.collect()
		problem := w.problem()
		// A member that still fails must not say where to continue: the Sender would take it for recovered.
		if w.acked > before || starting && problem == nil {
			if err := src.Ack(w.acked); err != nil {
				return err
			}
		}
		if problem != nil {
			return problem
		}
		if err := w.advance(src); err != nil {
			return err
		}
	}
}

// collect counts the slots as done that exist without a gap before them.
func (w *writer) collect() {
	for len(w.running) > 0 && w.running[0].ended.Load() {
		c := w.running[0]
		if c.err != nil {
			w.end(c.err)
			return
		}
		c.stall.Stop()
		w.running = w.running[1:]
		if len(w.running) > 0 {
			w.running[0].becomeOldest()
		}
		w.resizeWindow(c)
		w.state.done = c.slot
		w.acked = max(w.acked, c.header.last)
		w.deleter.acknowledged(c.header.keep)
	}
	// The member does not lack records that were uploaded before it got them.
	w.acked = max(w.acked, w.state.first-1)
}

func (w *writer) resizeWindow(c *create) {
	switch {
	case c.took > 2*quickCreate:
		w.runningMax = max(w.runningMax-1, 1)
	case c.full && c.took < quickCreate:
		w.runningMax = min(w.runningMax+1, window)
	}
}

// problem returns why the member cannot go on.
func (w *writer) problem() error {
	if w.life.Err() != nil {
		return context.Cause(w.life)
	}
	if len(w.running) > 0 {
		// A create ends before its context does.
		if c := w.running[0]; c.waiting.Err() != nil && !c.ended.Load() {
			return w.stalled(c)
		}
	}
	if err := w.deleter.failure(); err != nil {
		return fmt.Errorf("%w: its old slots cannot be deleted: %w", journal.ErrFailing, err)
	}
	return nil
}

func (w *writer) stalled(c *create) error {
	if cause := w.slots.store.CreateFailure(); cause != nil {
		return fmt.Errorf("%w: %w", journal.ErrFailing, cause)
	}
	return fmt.Errorf("%w: a create has not succeeded within %v", journal.ErrFailing, c.limit.Round(time.Second))
}

// advance starts the next create, or returns when a create has ended or stalled.
func (w *writer) advance(src journal.Source) error {
	if len(w.running) == 0 {
		return w.advanceIdle(src)
	}
	oldest := w.running[0]
	if !w.wasFull || len(w.running) >= w.runningMax {
		<-oldest.waiting.Done()
		return nil
	}
	b, err := src.Next(oldest.waiting)
	if err != nil {
		return unlessEnded(oldest.waiting, err)
	}
	return w.store(b)
}

// advanceIdle is advance while no create is in flight.
func (w *writer) advanceIdle(src journal.Source) error {
	if !w.wasFull {
		// All members wait for the same moment, so a record does not wait for each of them in turn.
		if err := retry.Sleep(w.life, w.budget.JournalWait()); err != nil {
			return err
		}
	}
	ctx := w.life
	if w.state.first > w.storedFirst {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, quietAfter)
		defer cancel()
	}
	b, err := src.Next(ctx)
	switch {
	case err == nil:
		return w.store(b)
	case w.life.Err() == nil && ctx.Err() != nil:
		w.advanceKeep()
		w.createSlot(nil)
		return nil
	}
	return unlessEnded(ctx, err)
}

// unlessEnded drops the error of a wait whose context has ended, because problem finds the reason.
func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// store starts to create the slots for a batch.
func (w *writer) store(b journal.Batch) error {
	w.state.uploaded = b.Uploaded
	w.state.first = b.First
	w.advanceKeep()
	records := b.Records
	for len(records) > 0 && records[0].Seq <= w.state.last { // a new call of Replicate gets those in flight again
		records = records[1:]
	}
	if len(records) == 0 {
		return nil
	}
	// A fragment is uploaded only once it is committed, so the next one to be uploaded always gets room.
	if w.next-w.state.keep >= slotsMax && records[0].Fragment > b.Uploaded+1 {
		return fmt.Errorf("%w: %d slots wait for their upload", journal.ErrFull, slotsMax)
	}
	size := sizeOf(records)
	w.wasFull = size >= journal.BatchBytes
	if last := len(records) - 1; last > 0 && headerBytes+size > blobstore.ObjectBytesMax {
		w.createSlot(records[:last])
		records = records[last:]
	}
	w.createSlot(records)
	return nil
}

func sizeOf(records []journal.Record) (size int) {
	for i := range records {
		size += records[i].Size()
	}
	return size
}

// advanceKeep passes the slots that exist, and whose records are uploaded.
func (w *writer) advanceKeep() {
	for w.state.keep <= w.state.done && w.lasts[0] < w.state.first {
		w.state.keep++
		w.lasts = w.lasts[1:]
	}
}

// createSlot starts to create the next slot.
func (w *writer) createSlot(records []journal.Record) {
	for i := range records {
		w.state.last = records[i].Seq
		if records[i].HasContent() {
			w.state.newest = records[i].Fragment
		}
	}
	size := sizeOf(records)
	c := &create{slot: w.next, header: w.state, full: size >= journal.BatchBytes}
	c.limit = min(stallAfter+stallAfter*time.Duration(size)/journal.BatchBytes, stallAfterMax)
	w.next++
	w.lasts = append(w.lasts, w.state.last)
	w.storedFirst = w.state.first
	if !c.full { // like a full fragment it does not wait for the budget, and bulk must not suspend the journals
		w.budget.ChargeJournal(w.createPrice, w.members)
	}
	key := w.slots.key(c.slot)
	parts := encodeSlot(key, c.header, records)
	w.start(c, func() error { return slotCreateError(key, w.slots.store.Create(w.life, key, parts...)) })
}

// slotCreateError makes the error of a slot's create final, because no later slot may be acknowledged.
func slotCreateError(key string, err error) error {
	if err == nil {
		return nil
	}
	if exists, ok := errors.AsType[*blobstore.ExistsError](err); ok {
		if h, err := decodeHeader(key, exists.Head); err == nil && h.fence {
			return journal.ErrFenced
		}
	}
	return fmt.Errorf("%w: %w", journal.ErrDamaged, err)
}

// start runs a create on its own goroutine.
func (w *writer) start(c *create, do func() error) {
	c.waiting, c.stopWaiting = context.WithCancel(w.life)
	if len(w.running) == 0 {
		c.becomeOldest()
	}
	w.running = append(w.running, c)
	w.activity.pending.Add(1)
	go func() {
		defer c.stopWaiting()
		began := time.Now()
		if c.err = do(); c.err == nil {
			w.activity.pending.Add(-1)
		}
		c.took = time.Since(began)
		c.ended.Store(true)
	}()
}
