package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	takeoversPerStorm   = 12
	storeFaultsPerStorm = 5
	// startRequests is about how many requests a start makes. A newcomer is stopped at one of them.
	startRequests = 60
	// collectionSpan is how long a takeover may wait for collection, which is slow on this store.
	collectionSpan = 70 * time.Second
	// aloneTries bounds the attempts to make a takeover take effect when nothing else goes wrong.
	aloneTries = 10
)

// takeover is a way in which instances meet. Its function reports whether that happened. It undoes
// its faults before it returns, and soon after ctx ends.
type takeover struct {
	kind string
	run  func(ctx context.Context, rnd *rand.Rand) bool
}

func (d *deployment) takeovers() []takeover {
	all := []takeover{
		{"start-after-kill", d.afterKill},
		{"start-beside-closing", d.besideClosing},
		{"start-beside-busy", d.besideBusy},
		{"start-beside-paused", d.besidePaused},
		{"start-beside-paused-across-collections", d.besideLongPaused},
		{"starts-at-once", d.atOnce},
		{"newcomer-paused", d.newcomerPaused},
		{"newcomer-killed", d.newcomerKilled},
		{"fence-in-collected-key", d.strayFence},
		{"follower-paused-across-collections", d.followerPaused},
		{"follower-restarted", d.followerRestarted},
	}
	if d.zones != nil {
		all = append(all, d.zoneTakeovers()...)
	}
	return all
}

// alone makes a takeover happen while nothing else goes wrong. One instance must serve afterwards.
func (d *deployment) alone(x takeover, rnd *rand.Rand) {
	for try := 0; !d.Failed(); try++ {
		d.logf("alone: %s", x.kind)
		// In some runs the load is so heavy that two collections never fit into one span.
		ctx, cancel := context.WithTimeout(d.working, time.Duration(try+1)*collectionSpan)
		happened := x.run(ctx, rnd)
		cancel()
		if d.settle() == nil {
			return
		}
		d.checkService()
		if happened {
			d.result.Faults[x.kind]++
			return
		}
		if try == aloneTries {
			d.Errorf("%s never took effect", x.kind)
		}
	}
}

// drawStorm draws one storm. Takeovers may overlap each other.
func (d *deployment) drawStorm(rnd *rand.Rand) (all []event) {
	dice := dice{rnd, hostCount + followerCount}
	storeFaults := []func() fault{
		dice.store, dice.store, dice.store, dice.denial, dice.noBucket, dice.noStore, dice.noClients,
		dice.lateCreates, dice.latePacks, dice.lateRecords, dice.lateRecords, dice.stalledCycle,
	}
	for range takeoversPerStorm {
		x := oneOf(rnd, d.takeovers()...)
		e := dice.event(0, d.inBackground(x, rnd.Uint64()))
		if strings.Contains(x.kind, "collect") {
			e.until = e.at + collectionSpan
		}
		all = append(all, e)
	}
	for range storeFaultsPerStorm {
		e := dice.event(0, d.disturbing(oneOf(rnd, storeFaults...)()))
		if !slices.ContainsFunc(all, e.collides) {
			all = append(all, e)
		}
	}
	if d.zones != nil {
		all = d.zones.addToStorm(all, dice, 0, d.disturbing(dice.mainOutage()))
	}
	slices.SortFunc(all, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	return all
}

// lateRecords holds back creates of records or of stop requests.
func (d dice) lateRecords() fault {
	prefix := oneOf(d.Rand, metalog.Prefix, metalog.Prefix, metalog.StopPrefix)
	f := blobtest.Fault{Kind: blobtest.Create, Prefix: prefix, Late: true, Count: 1 + d.IntN(4)}
	return d.rules("late-record", fmt.Sprintf("%d under %s", f.Count, prefix), f, d.Perm(d.nodes))
}

func (d *deployment) inBackground(x takeover, seed uint64) fault {
	var cancel context.CancelFunc
	happened := make(chan bool, 1)
	return fault{
		kind: x.kind,
		begin: func(*world) {
			var ctx context.Context
			ctx, cancel = context.WithCancel(d.working)
			go func() { happened <- x.run(ctx, rand.New(rand.NewPCG(seed, 0))) }()
		},
		end: func(*world) int {
			cancel()
			if <-happened {
				return 1
			}
			return 0
		},
	}
}

// disturbing makes a fault excuse its hosts from the time limits.
func (d *deployment) disturbing(f fault) fault {
	var calms []func()
	wrapped := f
	wrapped.begin = func(w *world) {
		for _, h := range d.hosts {
			if strings.Contains(strings.Join(f.parts, " "), h.Name) {
				calms = append(calms, d.disturb(h))
			}
		}
		f.begin(w)
	}
	wrapped.end = func(w *world) int {
		hits := f.end(w)
		for _, calm := range calms {
			calm()
		}
		return hits
	}
	return wrapped
}

// opens waits for a start, and reports whether it has succeeded. in may be nil.
func opens(ctx context.Context, in *instance) bool {
	if in == nil {
		return false
	}
	select {
	case <-in.started:
		return in.up != nil
	case <-ctx.Done():
		return false
	}
}

func (d *deployment) afterKill(ctx context.Context, rnd *rand.Rand) bool {
	killed := d.kill(d.current())
	sleepUpTo(ctx, rnd, 2*time.Second)
	return opens(ctx, d.startOne()) && killed
}

func (d *deployment) besideClosing(ctx context.Context, rnd *rand.Rand) bool {
	old := d.current()
	if old == nil {
		return false
	}
	in := d.startOne()
	sleepUpTo(ctx, rnd, 300*time.Millisecond)
	overlaps := old.up.Err() == nil
	d.shutDown(old)
	return opens(ctx, in) && overlaps
}

// besideBusy starts an instance while the old one appends and commits without a pause. It counts
// only if the newcomer had to ask that one to stop.
func (d *deployment) besideBusy(ctx context.Context, rnd *rand.Rand) bool {
	old := d.current()
	if old == nil {
		return false
	}
	asked := len(d.bucket.Keys(metalog.StopPrefix))
	busy, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	client := old.up.Client()
	d.keepBusy(busy, rnd, old)
	for range 2 {
		d.workers.Go(func() {
			for d.facts.makeToken(busy, client) {
			}
		})
	}
	sleepUpTo(ctx, rnd, 300*time.Millisecond)
	return opens(ctx, d.startOne()) && len(d.bucket.Keys(metalog.StopPrefix)) > asked
}

// keepBusy appends through an instance without a pause, until ctx ends.
func (d *deployment) keepBusy(ctx context.Context, rnd *rand.Rand, in *instance) {
	load := testcluster.Load{Ledger: d.ledger, Logs: logs[:1], Anonymous: 1, InFlight: 2, Life: 1<<16 + rnd.IntN(1<<30), Seed: d.seed}
	d.workers.Go(func() {
		if err := load.Run(ctx, in.up.Client()); err != nil {
			d.Errorf("the load of the busy %v: %v", in, err)
		}
	})
}

// besideIdle starts an instance beside a paused one, before any other client runs. Only such an
// instance has no commit in flight, which would hold up a linearizable read and tell it of its successor.
func (d *deployment) besideIdle() error {
	old := d.startOne()
	if !opens(d.working, old) {
		return fmt.Errorf("%v did not open", old)
	}
	if err := d.appendFirst(d.working, old, old.up.Client()); err != nil {
		return err
	}
	time.Sleep(time.Second)
	resume := d.pause(old.host)
	in := d.startOne()
	err := fmt.Errorf("%v did not open", in)
	if opens(d.working, in) {
		err = d.appendFirst(d.working, in, in.up.Client())
	}
	time.Sleep(2 * time.Second)
	if !resume() {
		err = errors.Join(err, errors.New("the pause has held nothing up"))
	}
	d.settle()
	return err
}

func (d *deployment) besidePaused(ctx context.Context, rnd *rand.Rand) bool {
	return d.whilePaused(ctx, func(*instance) bool { return sleepUpTo(ctx, rnd, 3*time.Second) })
}

func (d *deployment) besideLongPaused(ctx context.Context, _ *rand.Rand) bool {
	return d.whilePaused(ctx, func(old *instance) bool {
		f, fenced := d.records.fenceAfter(old.boot)
		return fenced && d.collectUntil(ctx, func() bool { return d.records.collectedBeyond(f.index) })
	})
}

// whilePaused pauses the current instance until a successor has opened and wait has returned.
func (d *deployment) whilePaused(ctx context.Context, wait func(old *instance) bool) bool {
	old := d.current()
	if old == nil {
		return false
	}
	resume := d.pause(old.host)
	happened := opens(ctx, d.startOne()) && wait(old)
	d.probe(old)
	d.workers.Go(func() { d.facts.makeToken(d.working, old.up.Client()) })
	return resume() && happened
}

// collectUntil runs whole cycles at the current instance until done or the end of ctx.
func (d *deployment) collectUntil(ctx context.Context, done func() bool) bool {
	for !done() && retry.Sleep(ctx, time.Second) == nil {
		if in := d.current(); in != nil {
			_ = cycleBesideTrash(ctx, in.up) // the operators check its errors
		}
	}
	return done()
}

// atOnce starts two or three instances, each while the one before is still starting.
func (d *deployment) atOnce(ctx context.Context, rnd *rand.Rand) bool {
	last := d.startOne()
	overlaps := false
	for range 1 + rnd.IntN(2) {
		sleepUpTo(ctx, rnd, oneOf(rnd, time.Millisecond, 300*time.Millisecond, 800*time.Millisecond))
		in := d.startOne()
		if last == nil || in == nil {
			break
		}
		select {
		case <-last.started:
		default:
			overlaps = true
		}
		last = in
	}
	return overlaps
}

// intercept starts an instance, and calls do before the first request of its start that matches.
// It returns after do, or with nil if no request has matched.
func (d *deployment) intercept(ctx context.Context, match func(blobtest.Op) bool, do func(*instance, blobtest.Op) error) *instance {
	in := d.reserve()
	if in == nil {
		return nil
	}
	var once sync.Once
	met := make(chan struct{})
	in.host.Faults.Hook(func(_ context.Context, op blobtest.Op) (err error) {
		if match(op) {
			once.Do(func() {
				d.logf("%v is at %s %s", in, op.Kind, op.Key)
				err = do(in, op)
				close(met)
			})
		}
		return err
	})
	d.launch(in)
	select {
	case <-met:
	case <-in.started:
	case <-ctx.Done():
	}
	in.host.Faults.Hook(nil)
	once.Do(func() { in = nil })
	return in
}

// someRequest matches a random request of a start. Half of the time that is a create, because those matter most.
func someRequest(rnd *rand.Rand) func(blobtest.Op) bool {
	kind, skip := blobtest.Any, rnd.Int64N(startRequests)
	if rnd.IntN(2) == 0 {
		kind, skip = blobtest.Create, rnd.Int64N(startRequests/6)
	}
	var seen atomic.Int64
	return func(op blobtest.Op) bool { return (kind == blobtest.Any || op.Kind == kind) && seen.Add(1) > skip }
}

// newcomerPaused pauses a starting instance before or after a request. Meanwhile another may start.
func (d *deployment) newcomerPaused(ctx context.Context, rnd *rand.Rand) bool {
	lost := oneOf(rnd, nil, blobtest.ErrFault) // a request that fails is repeated after the pause
	var resume func() bool
	paused := d.intercept(ctx, someRequest(rnd), func(in *instance, _ blobtest.Op) error {
		resume = d.pause(in.host)
		return lost
	})
	if paused == nil {
		return false
	}
	if rnd.IntN(2) == 0 {
		opens(ctx, d.startOne())
	}
	sleepUpTo(ctx, rnd, oneOf(rnd, 3*time.Second, faultSpan))
	happened := resume()
	// Its reads may give up after a long pause. Then nobody may be left, as after a kill.
	if !opens(ctx, paused) {
		d.startOne()
	}
	return happened
}

// newcomerKilled kills a starting instance at a request. If that is a create, it lands later.
func (d *deployment) newcomerKilled(ctx context.Context, rnd *rand.Rand) bool {
	var late *blobtest.Rule
	killed := d.intercept(ctx, someRequest(rnd), func(in *instance, op blobtest.Op) error {
		late = in.host.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: op.Key, Late: true, Count: 1})
		d.kill(in)
		return nil
	})
	if killed == nil {
		return false
	}
	<-killed.ended
	late.Remove()
	if rnd.IntN(2) == 0 {
		opens(ctx, d.startOne())
	}
	sleepUpTo(ctx, rnd, oneOf(rnd, time.Second, faultSpan/2))
	late.Release()
	d.startOne() // the late create may have ended the instance that worked
	return true
}

// strayFence pauses a newcomer just before its fence, until the old instance has used that key and collected it.
// A read-only instance is held up at the same key, and so meets the stray fence.
func (d *deployment) strayFence(ctx context.Context, rnd *rand.Rand) bool {
	follower := oneOf(rnd, d.followers...)
	var key string
	var resume func() bool
	var held *blobtest.Rule
	atFence := func(op blobtest.Op) bool { return op.Kind == blobtest.Create && isFence(op.Key, op.Parts...) }
	paused := d.intercept(ctx, atFence, func(in *instance, op blobtest.Op) error {
		key = op.Key
		held = follower.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: key, Hang: true})
		resume = d.pause(in.host)
		return blobtest.ErrFault // it is repeated after the pause
	})
	if paused == nil {
		return false
	}
	d.collectUntil(ctx, func() bool { return d.records.isFreed(key) })
	resume()
	opens(ctx, paused)
	met := held.Waiting() > 0
	held.Remove()
	held.Release()
	time.Sleep(time.Second)
	d.checkState(follower.Node)
	return met && d.records.isStray(key)
}
