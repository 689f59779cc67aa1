package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
)

// followerCount is how many read-only instances follow a stateless run. The first is never restarted.
const followerCount = 2

// The keys of Result.Space for read-only instances.
const (
	followerReads   = "linearizable reads at a read-only instance"
	followedEntries = "entries that read-only instances followed"
)

func (d *deployment) startFollowers() {
	for range followerCount {
		h := &host{Node: d.Node(d.Add())}
		h.Faults.Hook(d.forbidChanges(h.Name))
		d.followers = append(d.followers, h)
		rnd := rand.New(rand.NewPCG(d.seed, 1<<58|uint64(len(d.followers))))
		d.workers.Go(func() { d.follow(d.working, h) })
		d.workers.Go(func() { d.readAtFollower(d.working, rnd, h) })
	}
}

// forbidChanges returns a hook for the requests of a read-only instance.
func (d *deployment) forbidChanges(host string) func(context.Context, blobtest.Op) error {
	return func(_ context.Context, op blobtest.Op) error {
		if op.Kind == blobtest.Create || op.Kind == blobtest.Delete {
			d.Errorf("the read-only instance on %s has tried to %s %s", host, op.Kind, op.Key)
		}
		return nil
	}
}

// follow follows a log through all lives of a read-only instance. The audit judges what it sees.
func (d *deployment) follow(ctx context.Context, h *host) {
	next := wpd.LSN(1)
	for retry.Sleep(ctx, time.Second) == nil {
		up := h.Node.Node()
		if up == nil {
			continue
		}
		from := next
		err := d.readOn(ctx, up.Client(), &next, wpd.Follow())
		d.did(followedEntries, int(next-from))
		if ctx.Err() == nil && !excusedAt(h, up, err) {
			d.Errorf("follow log %s on %s at %d: %v", logs[0], h.Name, next, err)
			return
		}
	}
}

// excusedAt is excused for a client of a read-only instance, which may have been closed for a restart.
func excusedAt(h *host, up *node.Node, err error) bool {
	restarts := h.Name != name(hostCount)
	return excused(err) || restarts && up.Err() == nil && excusedEmbedded(err)
}

// readOn reads the first log from next on, and advances that.
func (d *deployment) readOn(ctx context.Context, client *wpd.Client, next *wpd.LSN, how wpd.ReadOption) error {
	log, err := client.Log(ctx, logs[0])
	if err != nil {
		return err
	}
	for e, err := range log.Read(ctx, wpd.From(*next), how, wpd.AllowIncomplete()) {
		if err != nil {
			return err
		}
		if e.LSN != *next {
			return fmt.Errorf("LSN %d comes where %d should", e.LSN, *next)
		}
		if err := d.ledger.Saw(logs[0], e); err != nil {
			return err
		}
		*next++
	}
	return nil
}

// readAtFollower makes linearizable reads until ctx ends. The ledger takes the end of each for a tail.
func (d *deployment) readAtFollower(ctx context.Context, rnd *rand.Rand, h *host) {
	next := wpd.LSN(1)
	for sleepUpTo(ctx, rnd, 2*readerPause) {
		up := h.Node.Node()
		if up == nil {
			continue
		}
		now, known := d.ledger.Now(), d.facts.known()
		limited, cancel := context.WithTimeout(ctx, readerSpan)
		err := d.readOn(limited, up.Client(), &next, wpd.Linearizable())
		if err == nil {
			d.ledger.Tail(logs[0], now, next)
			d.did(followerReads, 1)
			err = d.facts.check(limited, up.Client(), known)
		}
		cancel()
		if err != nil && ctx.Err() == nil && !excusedAt(h, up, err) {
			d.Errorf("a linearizable read on %s at %d: %v", h.Name, next, err)
		}
	}
}

// followerPaused pauses a read-only instance until a takeover has happened and its next record is collected.
func (d *deployment) followerPaused(ctx context.Context, rnd *rand.Rand) bool {
	h := oneOf(rnd, d.followers...)
	if !h.claimed.CompareAndSwap(false, true) {
		return false
	}
	defer h.claimed.Store(false)
	resume := d.pause(h)
	var index uint64
	node.MemberOf(h.Node.Node()).View(func(s *fsm.State) { index = s.AppliedIndex() })
	opens(ctx, d.startOne())
	overtaken := d.collectUntil(ctx, func() bool { return d.records.collectedBeyond(index + 1) })
	return resume() && overtaken
}

// followerRestarted starts a read-only instance again, in the middle of a takeover.
func (d *deployment) followerRestarted(ctx context.Context, rnd *rand.Rand) bool {
	h := d.followers[followerCount-1]
	if !h.claimed.CompareAndSwap(false, true) {
		return false
	}
	if err := h.Stop(); err != nil {
		d.Errorf("close the read-only instance on %s: %v", h.Name, err)
	}
	in := d.startOne()
	sleepUpTo(ctx, rnd, time.Second)
	// It must run again afterwards, and an outage may keep it from starting for longer than ctx lasts.
	d.lives.Go(func() {
		for d.Context().Err() == nil && !d.Failed() {
			err := h.Start(d.Context())
			if err == nil {
				h.claimed.Store(false)
				return
			}
			d.logf("the read-only instance on %s did not start: %.300v", h.Name, err)
			if errors.Is(err, fragment.ErrCorrupt) {
				d.Errorf("the read-only instance on %s did not start: %v", h.Name, err)
			}
			time.Sleep(time.Second)
		}
	})
	return opens(ctx, in)
}
