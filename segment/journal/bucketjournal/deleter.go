package bucketjournal

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/journal"
)

const (
	// stopCheckEvery is how often a busy writer reads stop. A sealer cannot catch up with a writer that goes on.
	stopCheckEvery = 250 * time.Millisecond
	// identityCheckEvery is how often a busy writer checks that its bucket was not emptied.
	identityCheckEvery = 2 * time.Second
	// strayCheckEvery is how often a busy writer lists its slots. A create that was sent twice can
	// bring a deleted slot back.
	strayCheckEvery = 10 * time.Minute
)

// deleter deletes a writer's slots once their records are uploaded, and ends the writer when a sealer has begun.
type deleter struct {
	slots chainSlots
	id    string
	end   context.CancelCauseFunc

	keep      atomic.Uint64 // as in the newest acknowledged slot
	deletable atomic.Uint64 // a value that keep had before stop was found absent
	check     signal
	delete    signal
	err       atomic.Pointer[error] // why slots are not being deleted
}

// signal wakes a goroutine. Several sends may wake it once.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait returns false if ctx has ended.
func (s signal) wait(ctx context.Context) bool {
	select {
	case <-s:
		return true
	case <-ctx.Done():
		return false
	}
}

// startDeleter starts a deleter that runs until ctx ends. Slow deletes must not delay the look for
// stop, so each has its own goroutine.
func startDeleter(ctx context.Context, slots chainSlots, id string, end context.CancelCauseFunc) *deleter {
	d := &deleter{slots: slots, id: id, end: end, check: newSignal(), delete: newSignal()}
	go d.runChecks(ctx)
	go d.runDeletes(ctx)
	return d
}

// acknowledged reports a slot that exists with all before it.
func (d *deleter) acknowledged(keep uint64) {
	d.keep.Store(keep)
	d.check.send()
}

// failure returns why the last attempt has failed; nil if it has not.
func (d *deleter) failure() error {
	if err := d.err.Load(); err != nil {
		return *err
	}
	return nil
}

// failed records an error, and has both steps made again.
func (d *deleter) failed(err error) {
	d.err.Store(&err)
	d.check.send()
}

func (d *deleter) runChecks(ctx context.Context) {
	identified := time.Now()
	for d.check.wait(ctx) && retry.Sleep(ctx, stopCheckEvery) == nil {
		// A sealer creates stop before it lists. If stop is absent after keep was taken, the sealer's listing
		// therefore has the slot that said so or a later one, and it needs no slot below keep.
		keep := d.keep.Load()
		stopped, err := d.slots.stopped(ctx)
		if err == nil && time.Since(identified) >= identityCheckEvery {
			identified = time.Now()
			err = checkIdentity(ctx, d.slots.store, d.id)
		}
		switch {
		case stopped:
			d.end(journal.ErrFenced)
		case errors.Is(err, journal.ErrDamaged):
			d.end(err)
		case err != nil:
			d.failed(err)
		default:
			d.deletable.Store(keep)
			d.delete.send()
		}
	}
}

func (d *deleter) runDeletes(ctx context.Context) {
	from := uint64(1) // the slots below it were deleted
	listed := time.Now()
	for d.delete.wait(ctx) {
		to := max(d.deletable.Load(), from)
		slots := slotRange(from, to)
		var err error
		if time.Since(listed) >= strayCheckEvery {
			listed = time.Now()
			slots, err = d.slots.list(ctx)
			slots = slices.DeleteFunc(slots, func(n uint64) bool { return n >= to })
		}
		if err == nil {
			err = eachSlot(ctx, slots, func(ctx context.Context, n uint64) error { return d.slots.store.Delete(ctx, d.slots.key(n)) })
		}
		if err != nil {
			d.failed(err)
			continue
		}
		from = to
		d.err.Store(nil)
	}
}
