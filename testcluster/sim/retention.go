package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	expiring       = "expiring" // the log that has a retention limit
	retentionAge   = time.Minute
	retentionBytes = 8 << 10
	// storedBytesMax is more than an entry of the load takes, even in a batch of its own.
	storedBytesMax = 512
	holdSpan       = 4 * retentionAge // at most, for which a hold stays
	lookPause      = 10 * time.Second
)

// retention sets holds on the expiring log, and checks that the log keeps what its limit and
// its holds promise.
type retention struct {
	w      *world
	log    *wpd.Log
	config wpd.LogConfig

	mu    sync.Mutex
	times map[wpd.LSN]time.Time // of the entries that were read, and not yet found trimmed
}

// newRetention creates the log. The seed decides which limit it has.
func newRetention(ctx context.Context, w *world) (*retention, error) {
	r := &retention{w: w, config: wpd.LogConfig{RetentionAge: retentionAge}, times: make(map[wpd.LSN]time.Time)}
	if w.seed%3 == 0 {
		r.config = wpd.LogConfig{RetentionBytes: retentionBytes}
	}
	var err error
	r.log, err = w.Dial("holder").Create(ctx, expiring, r.config)
	return r, err
}

// saw notes when an entry was appended.
func (r *retention) saw(e wpd.Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.times[e.LSN] = e.Time
}

// run alternates between times with a hold and times without, until ctx ends. Each hold has a
// new name, so that a release that arrives late cannot remove a later hold.
func (r *retention) run(ctx context.Context, rnd *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		var hold wpd.Hold
		if n%2 == 1 {
			r.try(ctx, func(ctx context.Context) error {
				tail, err := r.log.Tail(ctx)
				if err == nil {
					hold, err = r.log.Hold(ctx, fmt.Sprint("hold-", n), tail)
				}
				if _, stale := errors.AsType[*wpd.TrimmedError](err); stale {
					return nil
				}
				return err
			})
		}
		var info wpd.LogInfo
		end := time.Now().Add(time.Duration(rnd.Int64N(int64(holdSpan))))
		for time.Now().Before(end) && retry.Sleep(ctx, lookPause) == nil {
			r.try(ctx, func(ctx context.Context) (err error) {
				info, err = r.look(ctx, hold)
				return err
			})
		}
		if hold.From > 1 && info.First == hold.From {
			r.w.did(holdsReached, 1)
		}
	}
}

func (r *retention) try(ctx context.Context, f func(context.Context) error) {
	limited, cancel := context.WithTimeout(ctx, callSpan)
	defer cancel()
	if err := f(limited); err != nil && ctx.Err() == nil && !excused(err) {
		r.w.Errorf("log %s: %v", expiring, err)
	}
}

// look checks the log's trim point, and releases all holds but the given one.
func (r *retention) look(ctx context.Context, hold wpd.Hold) (wpd.LogInfo, error) {
	info, err := r.log.Info(ctx)
	if err != nil {
		return info, err
	}
	if hold.From != 0 && info.First > hold.From {
		return info, fmt.Errorf("it begins at %d, in spite of a hold from %d", info.First, hold.From)
	}
	for _, h := range info.Holds {
		if h.Name == hold.Name {
			continue
		}
		if err := r.log.Release(ctx, h.Name); err != nil && !errors.Is(err, wpd.ErrNotFound) {
			return info, err
		}
	}
	return info, r.allowed(ctx, info.First)
}

// allowed returns an error unless the limit lets the log begin at first.
func (r *retention) allowed(ctx context.Context, first wpd.LSN) error {
	if first == 1 {
		return nil
	}
	if r.config.RetentionBytes > 0 {
		tail, err := r.log.Tail(ctx, wpd.Linearizable())
		if err == nil && tail < first+retentionBytes/storedBytesMax {
			return fmt.Errorf("only [%d, %d) is left of it, which is far less than %d bytes", first, tail, retentionBytes)
		}
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for lsn, appended := range r.times {
		if lsn >= first {
			continue
		}
		if age := time.Since(appended); age < retentionAge {
			return fmt.Errorf("LSN %d was trimmed at the age of %v", lsn, age)
		}
		delete(r.times, lsn)
	}
	return nil
}

// end removes the limit, checks the final trim point, and enters it in the ledger for the audit.
func (r *retention) end(ctx context.Context) error {
	if err := r.log.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge, c.RetentionBytes = 0, 0 }); err != nil {
		return err
	}
	info, err := r.look(ctx, wpd.Hold{})
	r.w.ledger.Trimmed(expiring, info.First)
	r.w.did(expired, int(max(info.First, 1)-1))
	return err
}
