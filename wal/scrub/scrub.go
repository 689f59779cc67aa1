package scrub

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
)

const (
	// firstPassMax is the longest delay before the first pass. The delay keeps the scrub out of a node's startup.
	firstPassMax = 10 * time.Minute
	// firstPassOverdue replaces that delay if a pass is overdue.
	firstPassOverdue = time.Second
	// A pass skips an object that stays unreadable while others are readable, after skipAfter. It does so after
	// triesAfterSkip attempts if it also skipped the previous object.
	skipAfter      = 20 * time.Minute
	triesAfterSkip = 3
	// confirmTimeout is how long the leader may take to confirm what must be there.
	confirmTimeout = time.Minute
)

// backoff paces the retries of what the store or the leader did not answer.
var backoff = retry.Backoff{Min: 50 * time.Millisecond, Max: time.Minute}

// Meta is what the scrub needs of the replicated metadata.
type Meta interface {
	// View shows the state as far as this node has applied it.
	View(f func(*fsm.State))
	// FreezeApplied returns the state that View shows, in a form that the caller may keep.
	FreezeApplied() (*fsm.Frozen, error)
	// Confirm returns once View shows all that was committed before the call.
	Confirm(ctx context.Context) error
}

// Config connects a Scrubber to its node. Every field is required.
type Config struct {
	Store  segment.Store
	Meta   Meta
	Logger *slog.Logger

	Cluster fragment.ClusterID
	Node    string // this node's identity
	Boot    uint64 // this node's boot; it decides where a pass begins
	// Stateless says that the bucket holds the node's metadata, which are then checked too.
	Stateless bool

	BytesPerSec int64         // the read rate; Job needs a positive one
	Interval    time.Duration // from the start of one pass to the start of the next

	// Chain returns the identity that the objects of a chain must carry.
	Chain func(*fsm.Chain) segment.Chain
	// Written returns the number of durable objects of an unsealed chain, or 0
	// if this process does not write the chain.
	Written func(fragment.Epoch) uint64
}

// Scrubber scrubs one node's share of the bucket. Job and RecheckJob do the work; the other
// exported methods may be called at any time.
type Scrubber struct {
	cfg      Config
	store    *pacedStore
	bytes    atomic.Uint64 // read so far
	progress *progress
	gaveUp   bool // the previous step was skipped; used by Job only
}

// New returns a Scrubber that has not started.
func New(cfg Config) *Scrubber {
	x := &Scrubber{cfg: cfg, progress: newProgress()}
	x.store = &pacedStore{Store: cfg.Store, perSec: cfg.BytesPerSec, read: func(bytes int) {
		x.bytes.Add(uint64(bytes))
		x.progress.read(bytes)
	}}
	return x
}

// Job returns the job that scrubs, one pass in each round.
func (x *Scrubber) Job() jobs.Job {
	wait := x.firstWait()
	return jobs.Job{
		Name: jobs.Scrub,
		Wait: func(ctx context.Context) error { return retry.Sleep(ctx, wait) },
		Round: func(ctx context.Context) {
			began := time.Now()
			_ = x.pass(ctx) // it fails only if ctx has ended, which ends the job too
			wait = x.cfg.Interval - time.Since(began)
		},
	}
}

// firstWait returns the delay before the first pass. All instances of a stateless node may end within firstPassMax, and
// nothing records a pass. So the starts of each Interval scrub at once, until one of them has collected garbage.
func (x *Scrubber) firstWait() time.Duration {
	var collected fragment.Micros
	x.cfg.Meta.View(func(m *fsm.State) { collected = m.Collection().Time })
	overdue := collected != 0 && time.UnixMicro(int64(collected)).Before(time.Now().Truncate(x.cfg.Interval))
	if x.cfg.Stateless && overdue {
		return min(x.cfg.Interval, firstPassOverdue)
	}
	return min(x.cfg.Interval, firstPassMax)
}

// pass checks this node's share of the bucket once. It fails only if ctx ends.
func (x *Scrubber) pass(ctx context.Context) error {
	turn, objects := x.plan()
	x.progress.begin(objects)
	if _, err := x.retryStep(ctx, "look for what is not ours", x.checkLayout); err != nil {
		return err
	}
	if x.cfg.Stateless {
		if _, err := x.retryStep(ctx, "read the metadata in the bucket", x.checkRecords); err != nil {
			return err
		}
	}
	for _, v := range turn {
		for v.left() {
			done, err := x.retryStep(ctx, "read a chain", v.step)
			if err != nil {
				return err
			}
			if !done {
				v.skip()
			}
		}
	}
	for _, p := range x.progress.end() {
		x.cfg.Logger.Info("scrub: object is intact again, no longer needed, or now scrubbed by another node", "object", p.Object, "kind", p.Kind)
	}
	return nil
}

// retryStep runs a step of the scrub until it succeeds. A store or leader that does not answer is not damage, so it
// fails only if ctx ends. It returns false if the step keeps failing although the store answers other requests.
func (x *Scrubber) retryStep(ctx context.Context, what string, step func(ctx context.Context) error) (done bool, err error) {
	began := time.Now()
	for n := 0; ; n++ {
		err := step(ctx)
		switch {
		case err == nil:
			x.gaveUp = false
			return true, nil
		case ctx.Err() != nil:
			return false, ctx.Err()
		case time.Since(began) >= skipAfter || n >= triesAfterSkip && x.gaveUp:
			if _, down := offline.CheckCluster(ctx, x.store, x.cfg.Cluster); down == nil {
				x.cfg.Logger.Error("scrub: "+what+"; this pass goes on without", "tries", n+1, "err", err)
				x.progress.skip()
				x.gaveUp = true
				return false, nil
			}
		case n == 0:
			x.cfg.Logger.Warn("scrub: "+what+"; it is tried again", "err", err)
		}
		if err := retry.Sleep(ctx, backoff.Delay(n)); err != nil {
			return false, err
		}
	}
}

// checkOne runs a check that finds at most one problem, and is its own recheck.
func (x *Scrubber) checkOne(ctx context.Context, check func(context.Context) (*offline.Problem, error)) error {
	p, err := check(ctx)
	if p != nil {
		x.found(recheckWith(check), *p)
	}
	return err
}

func (x *Scrubber) clusterProblem(ctx context.Context) (*offline.Problem, error) {
	return offline.CheckCluster(ctx, x.store, x.cfg.Cluster)
}

// checkLayout checks cluster.json, and looks for foreign keys under wpd's prefixes.
func (x *Scrubber) checkLayout(ctx context.Context) error {
	if err := x.checkOne(ctx, x.clusterProblem); err != nil {
		return err
	}
	epochs, strays, err := offline.Epochs(ctx, x.store)
	if err != nil {
		return err
	}
	if err := x.confirm(ctx); err != nil { // every listed chain was granted before its objects were created
		return err
	}
	for _, key := range strays {
		x.found(nil, offline.Foreign(key, "no object of wpd's has such a key"))
	}
	for _, e := range epochs {
		if _, ok := x.chainMeta(e); !ok {
			x.found(nil, offline.Foreign(fragment.ChainPrefix(e), "the metadata know no such chain"))
		}
	}
	return nil
}

// confirm makes sure that the metadata here are not older than the call.
func (x *Scrubber) confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	if err := x.cfg.Meta.Confirm(ctx); err != nil {
		return fmt.Errorf("ask the metadata what must be there: %w", err)
	}
	return nil
}

// chainMeta returns what the metadata say of a chain.
func (x *Scrubber) chainMeta(e fragment.Epoch) (c *fsm.Chain, ok bool) {
	x.cfg.Meta.View(func(m *fsm.State) { c, ok = m.Chain(e) })
	return c, ok
}
