package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// The keys of Result.Space for journal buckets.
const (
	fencesMet      = "writers that met a fence in a journal bucket"
	lostZoneStarts = "starts with a lost zone"
	fallbacks      = "fallbacks to the main bucket"
	lateSlots      = "slots that arrived after a sweep"
)

const (
	// idleSpan is how long idle nodes must create nothing in their journal buckets.
	idleSpan = 90 * time.Second
	// idleSlotsMax bounds the slots that an idle chain keeps in a bucket.
	idleSlotsMax = 2
)

// zones are the journal buckets of a run.
type zones struct {
	w          *world
	deployment *deployment // nil in a cluster
	count      int
	claimed    atomic.Bool // by a fault; they take turns, because journals survive the loss of one member
	metFence   sync.Map    // the names of the chains whose writer has tried the key of a fence

	mu         sync.Mutex
	inUse      []*zone   // by the nodes that start from now on
	replacedAt time.Time // when one of them last got another bucket
}

// withZones returns a run in which the nodes have journal buckets. The seed decides how many.
func withZones(run func(*world)) func(testcluster.TB, uint64, *Result) {
	return func(t testcluster.TB, seed uint64, result *Result) {
		w := newWorld(t, seed, result)
		w.zones = &zones{w: w, count: []int{1, 2, 3, 3, 2}[seed%5]}
		for k := range w.zones.count {
			w.zones.inUse = append(w.zones.inUse, newZone(w, fmt.Sprint("zone", k+1), seed<<2|uint64(k)))
		}
		run(w)
	}
}

func (zs *zones) all() []*zone {
	zs.mu.Lock()
	defer zs.mu.Unlock()
	return slices.Clone(zs.inUse)
}

// stores is for testcluster.WithJournalStores.
func (zs *zones) stores(i int) map[string]blobstore.Raw {
	stores := make(map[string]blobstore.Raw)
	for _, z := range zs.all() {
		way := z.faults
		if zs.deployment != nil && i >= hostCount {
			way = blobtest.NewFaults(way)
			way.Hook(zs.deployment.forbidChanges(name(i)))
		}
		stores[z.host] = way
	}
	return stores
}

// openChains returns the chains with journal buckets that some running node takes for unsealed.
func (zs *zones) openChains() map[fragment.Epoch][]fragment.JournalBucket {
	open := make(map[fragment.Epoch][]fragment.JournalBucket)
	for _, k := range zs.w.keepers {
		up := k.node.Node()
		if up == nil {
			continue
		}
		node.MemberOf(up).View(func(s *fsm.State) {
			for c := range s.Unsealed() {
				if len(c.JournalBuckets) > 0 {
					open[c.Epoch] = c.JournalBuckets
				}
			}
		})
	}
	return open
}

// canSpare reports whether every open chain is certain to be sealed without a zone. Its other members
// must not have been emptied or replaced, and each needs a record of the chain to count as intact.
func (zs *zones) canSpare(lost *zone) bool {
	if zs.count == 1 || !zs.knowsAllChains() || zs.startsWithReplaced() {
		return false
	}
	byID := make(map[string]*zone)
	for _, z := range zs.all() {
		byID[z.id()] = z
	}
	if byID[""] != nil {
		return false
	}
	for epoch, members := range zs.openChains() {
		for _, m := range members {
			z := byID[m.ID]
			if z == nil {
				return false
			}
			if slots, _ := z.slots(slotsOf(epoch)); z != lost && len(slots) == 0 {
				return false
			}
		}
	}
	return true
}

// startsWithReplaced reports whether an instance is still starting with a bucket that has been replaced since. It lacks
// one member of the newer chains already.
func (zs *zones) startsWithReplaced() bool {
	d := zs.deployment
	if d == nil {
		return false
	}
	zs.mu.Lock()
	replacedAt := zs.replacedAt
	zs.mu.Unlock()
	d.state.Lock()
	defer d.state.Unlock()
	return slices.ContainsFunc(d.hosts, func(h *host) bool {
		return h.instance.works() && h.instance.up == nil && !h.instance.began.After(replacedAt)
	})
}

// knowsAllChains reports whether the running nodes have the newest metadata.
func (zs *zones) knowsAllChains() bool {
	d := zs.deployment
	if d == nil {
		return len(zs.w.running()) > len(zs.w.keepers)/2
	}
	in := d.current()
	if in == nil {
		return false
	}
	_, superseded := d.records.fenceAfter(in.boot)
	return !superseded
}

// countFallbacks counts how often a node's logs have lacked journals, until ctx ends.
func (zs *zones) countFallbacks(ctx context.Context) {
	was := make(map[string]bool)
	for retry.Sleep(ctx, time.Second) == nil {
		for _, k := range zs.w.keepers {
			up := k.node.Node()
			is := up != nil && strings.Contains(up.Logs().JournalStatus().Reason, "journal buckets must work")
			if is && !was[k.node.Name] {
				zs.w.did(fallbacks, 1)
			}
			was[k.node.Name] = is
		}
	}
}

// end makes the last checks, after the faults and the clients have ended.
func (zs *zones) end() {
	zs.await("logs are not back on journals", zs.checkReturned)
	zs.await("sealed chains are not swept", zs.checkSwept)
	zs.await("idle nodes are not at rest", zs.checkIdle)
	for range zs.metFence.Range {
		zs.w.did(fencesMet, 1)
	}
	for _, z := range zs.all() {
		_, late := z.slots(slotsPrefix)
		zs.w.did(lateSlots, late)
	}
}

// await repeats a check until it passes. A failed member is avoided, and a sweep is due, for up to ten minutes.
func (zs *zones) await(failure string, check func() error) {
	for began := time.Now(); !zs.w.Failed(); time.Sleep(5 * time.Second) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > repairSpan {
			zs.w.Errorf("%v after all faults have ended, %s: %v", repairSpan, failure, err)
		}
	}
}

func (zs *zones) checkReturned() error {
	ctx, cancel := context.WithTimeout(zs.w.Context(), callSpan)
	defer cancel()
	nodes := zs.w.running()
	log, err := nodes[0].Client().CreateOrOpen(ctx, "returned", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	if err != nil {
		return err
	}
	out, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	defer zs.w.closeLater(out)
	ack, err := out.AppendBatch(ctx, []wpd.Entry{{Data: []byte("returned")}})
	if err != nil {
		return err
	}
	for _, n := range nodes {
		status := n.Node().Logs().JournalStatus()
		if status.Fallback+len(status.Failing)+len(status.Blocked) > 0 {
			return fmt.Errorf("%s has %+v", n.Name, status)
		}
	}
	if ack.Durability != wpd.DurabilityJournal {
		return errors.New("an append was acknowledged from the bucket")
	}
	return nil
}

// checkSwept checks that only open chains have markers and records.
func (zs *zones) checkSwept() error {
	open := zs.openChains()
	isOpen := func(key string) bool {
		_, chain, _ := strings.Cut(key, "/")
		for epoch := range open {
			if strings.HasPrefix(slotsPrefix+chain, slotsOf(epoch)) {
				return true
			}
		}
		return false
	}
	for _, z := range zs.all() {
		slots, _ := z.slots(slotsPrefix)
		if left := slices.DeleteFunc(append(z.Keys(markersPrefix), slots...), isOpen); len(left) > 0 {
			return fmt.Errorf("%s has %v", z.host, left)
		}
	}
	return nil
}

// checkIdle checks that the nodes create nothing for a while, and that open chains keep almost no slots.
func (zs *zones) checkIdle() error {
	before := zs.creates()
	for began := time.Now(); time.Since(began) < idleSpan; time.Sleep(time.Second) {
		if n := zs.creates() - before; n > 0 {
			return fmt.Errorf("they have made %d creates within %v", n, time.Since(began))
		}
	}
	for epoch := range zs.openChains() {
		for _, z := range zs.all() {
			if slots, _ := z.slots(slotsOf(epoch)); len(slots) > idleSlotsMax {
				return fmt.Errorf("%s has %v", z.host, slots)
			}
		}
	}
	return nil
}

func (zs *zones) creates() (n int) {
	for _, z := range zs.all() {
		n += z.faults.Count(blobtest.Create)
	}
	return n
}
