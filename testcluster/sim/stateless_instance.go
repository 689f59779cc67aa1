package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// Limits for an instance whose host has no fault. They allow for a few requests that the cloud's store lets hang.
const (
	toldSpan  = 10 * time.Second // from its successor's fence to its end
	startSpan = time.Minute
)

const (
	closeSpan     = 11 * time.Second // a little more than the harness's CloseTimeout
	embeddedPause = 8 * time.Second  // of the producers inside an instance
	vacancySpan   = 8 * time.Second  // how long the supervisor tolerates that no instance runs
)

// The keys of Result.Space for instances.
const (
	instancesOpened     = "instances opened"
	instancesSuperseded = "instances superseded"
	startsSuperseded    = "instances superseded while they started"
	tailsRefused        = "linearizable tails refused by an old instance"
)

// host is a machine. It runs one instance at a time.
type host struct {
	*testcluster.Node
	instance  *instance // nil: none
	paused    bool
	faults    int         // that keep it from the store now
	calmSince time.Time   // when the last of those ended
	claimed   atomic.Bool // a fault is pausing or restarting its read-only instance
}

// instance is one start of the stateless node.
type instance struct {
	host   *host
	number int
	began  time.Time

	stop     chan struct{} // closed to make it close
	started  chan struct{} // closed when its start has returned
	ended    chan struct{} // closed when it is gone
	closeErr error         // valid after ended

	up      *node.Node // nil unless it has opened
	boot    uint64
	killed  bool
	closing bool
}

func (in *instance) String() string { return fmt.Sprintf("instance %d on %s", in.number, in.host.Name) }

// works reports whether the instance is starting, or believes that it has the bucket. The caller holds the state's lock.
func (in *instance) works() bool {
	return in != nil && !in.killed && !in.closing && (in.up == nil || in.up.Err() == nil)
}

// reserve returns a new instance for launch, or nil if no host is free.
func (d *deployment) reserve() *instance {
	d.state.Lock()
	defer d.state.Unlock()
	for i := range d.hosts {
		h := d.hosts[(d.starts+i)%len(d.hosts)]
		if h.instance == nil && !h.paused {
			d.starts++
			h.instance = &instance{
				host: h, number: d.starts, began: time.Now(),
				stop: make(chan struct{}), started: make(chan struct{}), ended: make(chan struct{}),
			}
			return h.instance
		}
	}
	return nil
}

// launch starts a reserved instance in the background.
func (d *deployment) launch(in *instance) {
	d.logf("%v starts", in)
	d.lives.Go(func() {
		defer close(in.ended)
		if up := d.open(in); up != nil {
			d.embed(in, up)
			d.keep(in, up)
		}
		d.state.Lock()
		defer d.state.Unlock()
		in.host.instance = nil
	})
}

// startOne starts an instance in the background. It returns nil if no host is free.
func (d *deployment) startOne() *instance {
	in := d.reserve()
	if in != nil {
		d.launch(in)
	}
	return in
}

func (d *deployment) open(in *instance) *node.Node {
	defer close(in.started)
	err := in.host.Start(d.Context())
	up := in.host.Node.Node()
	var boot uint64
	if up != nil {
		node.MemberOf(up).View(func(s *fsm.State) { boot = metalog.NodeOf(s).Boot })
		d.logf("%v is open as boot %d", in, boot)
		d.did(instancesOpened, 1)
		d.checkState(in.host.Node)
	}
	d.state.Lock()
	defer d.state.Unlock()
	in.up, in.boot = up, boot
	if err == nil {
		return up
	}
	d.logf("%v did not start: %.300v", in, err)
	disturbed := in.host.faults > 0 || in.host.calmSince.After(in.began)
	switch {
	case errors.Is(err, node.ErrSuperseded):
		d.did(startsSuperseded, 1)
	case damning(err), errors.Is(err, fragment.ErrCorrupt), !in.killed && !disturbed:
		d.Errorf("%v did not start: %v", in, err)
	}
	return nil
}

// keep closes an instance when it is told to, or when it has failed.
func (d *deployment) keep(in *instance, up *node.Node) {
	select {
	case <-up.Done():
	case <-in.stop:
	}
	d.state.Lock()
	killed := in.killed
	in.closing = true
	d.state.Unlock()
	if killed {
		return
	}
	if err := up.Err(); err != nil {
		d.logf("%v has failed: %v", in, err)
		d.did(instancesSuperseded, 1)
		<-up.Done() // Err may know it a moment earlier
		_, refusal := up.Client().Log(d.Context(), logs[0])
		if !errors.Is(err, node.ErrSuperseded) || !errors.Is(refusal, node.ErrSuperseded) {
			d.Errorf("%v has failed with %q, and answers a call with %q", in, err, refusal)
		}
	}
	began := time.Now()
	in.closeErr = in.host.Stop()
	took := time.Since(began)
	d.logf("%v has closed in %v: %.300v", in, took, in.closeErr)
	if took > closeSpan {
		d.Errorf("%v took %v to close", in, took)
	}
}

// embed runs the clients of the program that has opened an instance. They must end with it.
func (d *deployment) embed(in *instance, up *node.Node) {
	if !d.embeds.Load() || d.working.Err() != nil {
		return
	}
	client := up.Client()
	known := d.facts.known() // some may be newer than the instance's start, but none is its successor's
	if _, superseded := d.records.fenceAfter(in.boot); superseded {
		known = nil
	}
	load := testcluster.Load{
		Ledger: d.ledger, Logs: logs[:1], Anonymous: 1, Conditional: true, Pause: embeddedPause, Life: in.number, Seed: d.seed,
	}
	var running sync.WaitGroup
	run := func(what string, f func(context.Context) error) {
		running.Go(func() {
			if err := f(d.working); err != nil && d.working.Err() == nil && !excusedEmbedded(err) {
				d.Errorf("%s in %v: %v", what, in, err)
			}
		})
	}
	run("the load", func(ctx context.Context) error { return load.Run(ctx, client) })
	run("the metadata", func(ctx context.Context) error { return d.facts.check(ctx, client, known) })
	run("the primary", func(ctx context.Context) error {
		return d.primary.lead(ctx, client, rand.New(rand.NewPCG(d.seed, 1<<59|uint64(in.number))))
	})
	run("the first append", func(ctx context.Context) error { return d.appendFirst(ctx, in, client) })
	ended := make(chan struct{})
	d.workers.Go(func() {
		running.Wait()
		close(ended)
	})
	d.workers.Go(func() {
		select {
		case <-in.ended:
		case <-ended:
		}
		select {
		case <-time.After(4 * embeddedPause):
			d.Errorf("the clients of %v outlive it", in)
		case <-ended:
		}
	})
}

// appendFirst appends through a new instance, and then asks the older ones for the tail.
func (d *deployment) appendFirst(ctx context.Context, in *instance, client *wpd.Client) error {
	if _, err := testcluster.OpenLog(ctx, client, logs[0]); err != nil {
		return err
	}
	if err := d.appendThrough(ctx, client, logs[0], fmt.Sprint("first-", in.number)); err != nil {
		return err
	}
	for _, old := range d.instances() {
		d.probe(old)
	}
	return nil
}

// excusedEmbedded is excused for a client that may end with its instance.
func excusedEmbedded(err error) bool {
	return excused(err) || errors.Is(err, wpd.ErrClosed) || errors.Is(err, context.Canceled)
}

// probe asks a superseded instance, in the background, for a linearizable tail. It must not answer.
func (d *deployment) probe(in *instance) {
	d.state.Lock()
	up, boot := in.up, in.boot
	d.state.Unlock()
	if _, superseded := d.records.fenceAfter(boot); up == nil || !superseded {
		return
	}
	d.workers.Go(func() {
		ctx, cancel := context.WithTimeout(d.working, readerSpan)
		defer cancel()
		log, err := up.Client().Log(ctx, logs[0])
		if err != nil {
			return // it knows already
		}
		tail, err := log.Tail(ctx, wpd.Linearizable())
		switch {
		case err == nil:
			d.Errorf("%v has answered a linearizable read with the tail %d, although it was fenced before", in, tail)
		case errors.Is(err, node.ErrSuperseded):
			d.did(tailsRefused, 1)
		case !excusedEmbedded(err):
			d.Errorf("a linearizable tail at %v: %v", in, err)
		}
	})
}

// instances returns those that have not ended.
func (d *deployment) instances() (all []*instance) {
	d.state.Lock()
	defer d.state.Unlock()
	for _, h := range d.hosts {
		if h.instance != nil {
			all = append(all, h.instance)
		}
	}
	return all
}

// current returns the newest instance that is open and not paused, or nil.
func (d *deployment) current() (newest *instance) {
	d.state.Lock()
	defer d.state.Unlock()
	for _, h := range d.hosts {
		in := h.instance
		serves := in.works() && in.up != nil && !h.paused
		if serves && (newest == nil || in.boot > newest.boot) {
			newest = in
		}
	}
	return newest
}

// kill reports whether the instance ran.
func (d *deployment) kill(in *instance) bool {
	d.state.Lock()
	defer d.state.Unlock()
	if in == nil || in.host.instance != in {
		return false
	}
	d.logf("kill %v", in)
	in.killed = true
	return in.host.Kill()
}

func (d *deployment) killAll() {
	for _, in := range d.instances() {
		d.kill(in)
	}
	d.lives.Wait()
}

// shutDown begins to close an open instance in good order.
func (d *deployment) shutDown(in *instance) {
	d.state.Lock()
	defer d.state.Unlock()
	if !in.closing {
		d.logf("close %v", in)
		in.closing = true
		close(in.stop)
	}
}

// disturb excuses a host from the time limits, until calm is called.
func (d *deployment) disturb(h *host) (calm func()) {
	d.state.Lock()
	defer d.state.Unlock()
	h.faults++
	return func() {
		d.state.Lock()
		defer d.state.Unlock()
		h.faults--
		h.calmSince = time.Now()
	}
}

// pause stops a host. resume reports whether that has held anything up.
func (d *deployment) pause(h *host) (resume func() bool) {
	calm := d.disturb(h)
	before := d.Net.Around(h.Name)
	d.setPaused(h, true)
	return func() bool {
		defer calm()
		defer d.setPaused(h, false)
		return d.Net.Around(h.Name).Since(before).Hit() > 0
	}
}

func (d *deployment) setPaused(h *host, paused bool) {
	d.state.Lock()
	defer d.state.Unlock()
	h.paused = paused
	if paused {
		d.logf("pause %s", h.Name)
		d.Net.Pause(h.Name)
	} else {
		d.logf("resume %s", h.Name)
		d.Net.Resume(h.Name)
	}
}

// supervise starts an instance whenever none has worked for some seconds, until ctx ends.
func (d *deployment) supervise(ctx context.Context) {
	seen := time.Now()
	for retry.Sleep(ctx, time.Second) == nil {
		d.state.Lock()
		works := slices.ContainsFunc(d.hosts, func(h *host) bool { return h.instance.works() && !h.paused })
		d.state.Unlock()
		if works {
			seen = time.Now()
		} else if time.Since(seen) > vacancySpan {
			d.startOne()
		}
	}
}

// watch checks the time limits and the metadata of all instances, until ctx ends.
func (d *deployment) watch(ctx context.Context) {
	for retry.Sleep(ctx, time.Second) == nil && !d.Failed() {
		for _, in := range d.instances() {
			if err := d.checkLimits(in); err != nil {
				d.Errorf("%v %v", in, err)
			}
		}
		for _, i := range d.Up() {
			d.checkState(d.Node(i))
		}
	}
}

func (d *deployment) checkState(n *testcluster.Node) {
	up := n.Node()
	if up == nil {
		return
	}
	node.MemberOf(up).View(func(s *fsm.State) {
		if err := d.records.checkState(s); err != nil {
			d.Errorf("the instance on %s: %v", n.Name, err)
		}
	})
}

func (d *deployment) checkLimits(in *instance) error {
	d.state.Lock()
	defer d.state.Unlock()
	if !in.works() || in.host.faults > 0 {
		return nil
	}
	calm := min(time.Since(in.host.calmSince), time.Since(in.began))
	if in.up == nil {
		if calm > startSpan {
			return fmt.Errorf("is still starting after %v without a fault", calm)
		}
		return nil
	}
	if f, fenced := d.records.fenceAfter(in.boot); fenced && min(calm, time.Since(f.at)) > toldSpan {
		return fmt.Errorf("goes on %v after the fence %s", time.Since(f.at), f.key)
	}
	return nil
}

// settle waits until one instance is left and open, and returns it. If none is left, it fails the run and returns nil.
func (d *deployment) settle() *instance {
	for began := time.Now(); !d.Failed(); time.Sleep(100 * time.Millisecond) {
		left := d.instances()
		if len(left) == 1 && left[0] == d.current() {
			if _, superseded := d.records.fenceAfter(left[0].boot); !superseded {
				return left[0]
			}
		}
		if len(left) == 0 || time.Since(began) > recoveryTime {
			d.Errorf("one instance should serve, but these are left: %v", left)
		}
	}
	return nil
}

// startLast starts some instances at once, after all earlier starts have returned. It reports
// whether one of them has ended all others.
func (d *deployment) startLast(n int) bool {
	for _, in := range d.instances() {
		<-in.started
	}
	var started []*instance
	for len(started) < n && !d.Failed() {
		if in := d.startOne(); in != nil {
			started = append(started, in)
		} else {
			time.Sleep(time.Second) // superseded instances will free their hosts
		}
	}
	left := d.settle()
	if left != nil && !slices.Contains(started, left) {
		d.Errorf("%v serves, although %v started later", left, started)
	}
	return !d.Failed()
}
