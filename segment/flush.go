package segment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/checked"
)

// patienceMin is the minimum time that a small fragment waits while others are in flight, so that a fast store does not
// get many tiny creates.
const patienceMin = 2 * time.Millisecond

// flushLocked is the flush loop. It starts the create of every fragment that may
// be sent now: first the closed ones, then the open one if it is due. A fragment
// is sent only if all fragments before its window are durable and the lease is
// held. It does not wait for the creates.
func (w *Writer) flushLocked() {
	w.sendRecordsLocked()
	for w.err == nil {
		next := w.open
		if len(w.closed) > 0 {
			next = w.closed[0]
		} else if due, in := w.dueLocked(); !due {
			if in > 0 {
				w.timer.Reset(in)
			}
			return
		}
		if next.n > w.durable+w.chain.Window || !w.opts.Lease() {
			return // finished calls this again, or Wake does
		}
		if len(w.closed) == 0 {
			w.closeLocked(w.open.full(w.opts.FragmentBytes) || w.largeEnoughLocked())
		}
		f := w.closed[0]
		if !w.mayUploadLocked(f) {
			return // settleCommitsLocked calls this again
		}
		w.closed[0] = nil // so that the array does not keep its bytes alive
		w.closed = w.closed[1:]
		prev := w.last
		w.last, w.sent = f.carryOver, time.Now()
		w.inFlight++
		w.dispatch(sending{f, prev})
	}
}

// dueLocked decides whether to freeze the open fragment now. If not, it returns when to check again; 0 means that no
// timer is needed.
//
// If the store is idle, the fragment is due at once. While creates are in flight, it fills until it is full, has waited
// half of the usual create time, or its burst has ended. So a single append does not wait, and a burst produces full
// fragments. lingerPolicy keeps that true when the store is faster than the burst.
func (w *Writer) dueLocked() (bool, time.Duration) {
	f := w.open
	switch {
	case f.empty() || f.n > w.durable+w.chain.Window:
		return false, 0
	case f.full(w.opts.FragmentBytes) || w.largeEnoughLocked() || f.n <= w.flush:
		return true, 0
	case w.opts.PartialMax > 0 && w.partial >= w.opts.PartialMax:
		return false, 0
	}
	wait := w.fillTimeLocked(f)
	if wait <= 0 && w.journal == nil { // the budget must not delay an upload beyond its interval
		wait = w.opts.Budget.Wait(&w.turn)
	}
	return wait <= 0, wait
}

// largeEnoughLocked reports whether the open fragment should end before it is full.
func (w *Writer) largeEnoughLocked() bool { return w.fillsPieceLocked() || w.fillsShareLocked() }

// fillsPieceLocked reports whether the open fragment has the size that suits the link to the store. It rounds up to
// whole batches, because a window of smaller fragments could not keep the link busy behind one slow create.
//
// No client waits for a journal chain's uploads. They give up their large size only while they hold up a full link.
func (w *Writer) fillsPieceLocked() bool {
	size := int64(w.open.size())
	if size < w.uploads.PieceBytes() {
		return false
	}
	// The flush interval and the budget still rule: the link needs twice their time for such a fragment.
	every := w.opts.Budget.Every()
	if w.journal == nil {
		every = max(every, w.opts.FlushInterval)
	} else if !w.uploads.State().Full {
		return false
	}
	return size >= w.uploads.BytesIn(2*every)
}

// fillTimeLocked returns how long the open fragment may still fill, the budget aside.
func (w *Writer) fillTimeLocked(f *filling) time.Duration {
	if every := w.opts.FlushInterval; every > 0 {
		return every - time.Since(w.sent)
	}
	now := time.Now()
	wait := w.linger.patience(now, max(patienceMin, w.latency/2)-now.Sub(f.since))
	if w.inFlight == 0 || wait <= 0 {
		wait = w.linger.wait(now, f, w.opts.FragmentBytes, w.latency)
	}
	return wait
}

// Wake resumes flushing. Call it when Options.Lease returns true again.
func (w *Writer) Wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flushLocked()
}

// send freezes a fragment and creates its object. The bytes are made once,
// before the first attempt.
func (w *Writer) send(f *filling, prev *carryOver) {
	f.prepare(prev)
	key := fragment.ChainKey(w.chain.Epoch, f.n)
	w.mu.Lock()
	durable := w.durable
	w.mu.Unlock()
	f.frozen = f.builder.Freeze(fragment.Head{
		Kind: fragment.KindFragment, Epoch: w.chain.Epoch, N: f.n, Nonce: w.chain.Nonce, Durable: durable,
		Cluster: w.chain.Cluster, Incarnation: w.chain.Incarnation, Applied: w.opts.Applied(), Time: now(),
	}, f.directory)
	f.builder = fragment.Builder{}
	start := time.Now()
	err := w.put(key, f)
	took := time.Since(start)
	w.opts.Metrics.created(f.frozen.Size, took, err)
	w.traceCreate(key, f, took, err)
	w.finished(f, took, err)
}

// put creates the object of a fragment. It retries until it knows which object has the key.
func (w *Writer) put(key string, f *filling) error {
	for {
		err := w.store.Create(w.ctx, key, f.frozen.Parts...)
		if !errors.Is(err, fs.ErrExist) {
			return err
		}
		err, known := w.checkExisting(key, f)
		if known {
			return err
		}
		w.opts.Logger.Warn("read the existing object at the fragment's key", "object", key, "err", err)
		if retry.Sleep(w.ctx, retryStore) != nil {
			return err
		}
	}
}

// retryStore is the pause between attempts to read the existing object at a fragment's key.
const retryStore = 100 * time.Millisecond

// checkExisting reads the existing object at a fragment's key. It returns nil if that is the fragment itself. If the
// store does not answer, known is false and nothing may be concluded.
func (w *Writer) checkExisting(key string, f *filling) (err error, known bool) {
	head, err := readHead(w.ctx, w.store, w.chain, f.n)
	switch verdict := checked.VerdictOf(err); {
	case verdict == checked.Damaged, verdict == checked.Newer:
		return &ForeignError{Key: key, Found: fmt.Sprintf("an object that can't be read (%v)", err)}, true
	case verdict == checked.Misplaced:
		// It is foreign, whatever its kind.
	case err != nil:
		return err, false
	case head == f.frozen.Head:
		return nil, true
	case head.Kind == fragment.KindSeal, head.Kind == fragment.KindGap:
		return ErrSealed, true
	case w.journal != nil && head.Kind == fragment.KindFragment:
		l, err := readLink(w.ctx, w.store, w.chain, f.n)
		if err != nil {
			return err, false
		}
		if l.recovered() {
			return ErrSealed, true
		}
	}
	return &ForeignError{Key: key, Found: fmt.Sprintf("a %s of boot %s, frozen at %s", head.Kind, head.Nonce,
		time.UnixMicro(int64(head.Time)).UTC().Format(time.RFC3339Nano))}, true
}

// finished processes the outcome of a create.
func (w *Writer) finished(f *filling, took time.Duration, err error) {
	w.mu.Lock()
	w.inFlight--
	w.leaveBacklogLocked(f)
	if w.latency == 0 {
		w.latency = took
	}
	w.latency += (took - w.latency) / 8
	if err != nil && !w.countedLocked(f, err) {
		w.stopLocked(err)
	} else {
		f.created = true
		for next := w.unsettled[w.durable+1]; next != nil && next.created; next = w.unsettled[w.durable+1] {
			w.durable++
			if next.partial {
				w.partial--
			}
		}
		if w.journal != nil {
			w.journal.journal.Uploaded(w.durable)
		}
	}
	w.flushLocked()
	w.idle.Broadcast()
	w.mu.Unlock()
	w.settle()
}

// settle acknowledges what is durable in order. One goroutine at a time does
// it, so that acknowledgements leave in order.
func (w *Writer) settle() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settleCommitsLocked()
	if w.acking {
		return
	}
	w.acking = true
	for w.acked < w.durable {
		f := w.unsettled[w.acked+1]
		w.mu.Unlock()
		w.publish(f)
		w.mu.Lock()
		for len(f.waiters) > 0 { // more may be added while these are settled
			waiters := f.waiters
			f.waiters = nil
			w.mu.Unlock()
			for _, x := range waiters {
				x.Settled(nil)
			}
			w.mu.Lock()
		}
		w.acked = f.n
		delete(w.unsettled, f.n)
		w.burst.acked(int(f.reserved))
		w.release(f.reserved)
		w.idle.Broadcast()
	}
	if w.err != nil {
		w.abandonLocked()
	}
	w.acking = false
	w.idle.Broadcast()
}

// publish passes a durable fragment to the open segment, the cache and Options.Durable.
func (w *Writer) publish(f *filling) {
	w.segment.add(&f.frozen)
	if w.opts.Cache != nil {
		w.opts.Cache.put(w.chain.Epoch, &f.frozen, classTail)
	}
	if w.opts.Durable != nil {
		w.opts.Durable(&f.frozen)
	}
	w.maybeCut()
}

// stopLocked ends the chain, so that no further create starts. Creates in flight may still succeed, and count if they
// lie before the seal.
func (w *Writer) stopLocked(err error) {
	if w.err != nil {
		return
	}
	w.err = err
	w.end()
	w.timer.Stop()
	for _, f := range w.unsettled { // the next chain must not wait for creates that hang
		w.leaveBacklogLocked(f)
	}
	w.opts.Budget.Cancel(&w.turn)
	if over := w.opts.Over; over != nil && !errors.Is(err, ErrClosed) && w.ctx.Err() == nil {
		w.wg.Go(func() { over(err) })
	}
}

// abandonLocked fails the remaining waiters of an ended chain, once no create is in flight that could still make their
// fragments durable.
func (w *Writer) abandonLocked() {
	if w.inFlight > 0 {
		return
	}
	w.closed, w.last = nil, nil
	for n := w.acked + 1; w.unsettled[n] != nil; n++ {
		f := w.unsettled[n]
		delete(w.unsettled, n)
		waiters := f.waiters
		f.waiters = nil
		w.release(f.reserved)
		err := w.err
		w.mu.Unlock()
		for _, x := range waiters {
			x.Settled(err)
		}
		w.mu.Lock()
	}
}

// Flush waits until everything submitted before the call is durable and settled. Errors: those of Append, or the
// context's.
func (w *Writer) Flush(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.idle.Broadcast()
	})
	defer stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	want := w.open.n
	if w.open.empty() {
		want--
	}
	w.flush = max(w.flush, want)
	w.flushLocked()
	for w.acked < want {
		if err := ctx.Err(); err != nil {
			return err
		}
		if w.err != nil {
			return w.err
		}
		w.idle.Wait()
	}
	return nil
}

// Durable returns n such that objects 0..n are durable.
func (w *Writer) Durable() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.durable
}

// Close flushes as far as ctx allows, stops the writer, and waits for its goroutines. It does not seal the chain. What
// could not be flushed is settled with ErrClosed, and its outcome is unknown. It is idempotent.
func (w *Writer) Close(ctx context.Context) error {
	err := w.Flush(ctx)
	w.mu.Lock()
	w.stopLocked(ErrClosed)
	w.mu.Unlock()
	if err != nil {
		w.cancel() // abandon the creates in flight
	}
	stop := context.AfterFunc(ctx, w.cancel) // if ctx ends, also abandon creates and cuts that began after the flush
	w.wg.Wait()
	stop()
	w.cancel()
	if j := w.journal; j != nil {
		j.closing.Do(j.journal.Close)
	}
	w.settle()
	w.mu.Lock()
	for w.acking || w.journal != nil && w.journal.settling { // a concurrent Close is settling the last waiters
		w.idle.Wait()
	}
	w.mu.Unlock()
	if errors.Is(err, ErrClosed) || errors.Is(err, ErrSealed) {
		return nil
	}
	return err
}
