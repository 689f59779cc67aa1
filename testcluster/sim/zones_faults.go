package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster"
)

const zoneFaultsPerStorm = 5

// addToStorms adds the faults of journal buckets to the plan of a cluster.
func (zs *zones) addToStorms(all []event, nodes int) []event {
	d := dice{rand.New(rand.NewPCG(zs.w.seed, 1<<56)), nodes}
	for storm := range storms {
		all = zs.addToStorm(all, d, time.Duration(storm)*(stormSpan+calmSpan), d.mainOutage(), zs.killWithLoss(d))
	}
	slices.SortFunc(all, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	return all
}

// addToStorm adds some faults, and random ones of the zones, to the storm that begins at start.
func (zs *zones) addToStorm(all []event, d dice, start time.Duration, faults ...fault) []event {
	for range zoneFaultsPerStorm {
		faults = append(faults, oneOf(d.Rand, zs.lostZone, zs.lostZone, zs.cutFromZone, zs.faultyZone, zs.faultyZone, zs.emptiedZone)(d))
	}
	for _, f := range faults {
		if e := d.event(start, f); !slices.ContainsFunc(all, e.collides) {
			all = append(all, e)
		}
	}
	return all
}

func (d dice) names() (all []string) {
	for i := range d.nodes {
		all = append(all, name(i))
	}
	return all
}

// mainOutage cuts all nodes off from the main bucket, but not from the journal buckets.
func (d dice) mainOutage() fault {
	rule := d.disconnection()
	return links("main-bucket-outage", rule.Cut.String(), rule, between(d.names(), []string{testcluster.StoreHost}))
}

// lostZone cuts all nodes off from a zone, which returns with its objects.
func (zs *zones) lostZone(d dice) fault { return zs.cut("lost-zone", d, d.names()) }

// cutFromZone cuts some nodes off from a zone, so that a writer and its sealer may see different members.
func (zs *zones) cutFromZone(d dice) fault {
	some, _ := d.split()
	return zs.cut("cut-from-zone", d, some)
}

func (zs *zones) cut(kind string, d dice, nodes []string) fault {
	k := d.IntN(zs.count)
	host := zs.all()[k].host
	rule := d.disconnection()
	return zs.inZone(k, links(kind, fmt.Sprintf("%s | %v, %v", host, nodes, rule.Cut), rule, between(nodes, []string{host})))
}

// faultyZone makes a zone mistreat some requests.
func (zs *zones) faultyZone(d dice) fault {
	kinds := []struct {
		name  string
		fault blobtest.Fault
	}{
		{"loses-replies", blobtest.Fault{After: blobtest.ErrFault}},
		{"delays", blobtest.Fault{Delay: d.under(3 * time.Second)}},
		{"holds-creates-back", blobtest.Fault{Kind: blobtest.Create, Late: true}},
		{"refuses-deletes", blobtest.Fault{Kind: blobtest.Delete, Before: blobtest.ErrFault}},
	}
	x := oneOf(d.Rand, kinds...)
	one := 1 + d.IntN(3) // in so many calls is hit
	x.fault.Match = func(op blobtest.Op) bool { return op.N%one == 0 }
	k := d.IntN(zs.count)
	var rule *blobtest.Rule
	return zs.inZone(k, fault{
		kind: "zone-" + x.name, what: fmt.Sprintf("zone%d, one in %d", k+1, one),
		begin: func(*world) { rule = zs.all()[k].faults.Add(x.fault) },
		end: func(*world) int {
			rule.Remove()
			rule.Release()
			return rule.Hits()
		},
	})
}

// inZone makes a fault of the k-th zone take turns with the other faults of zones. A start must succeed in
// spite of it, unless an open chain needs that zone.
func (zs *zones) inZone(k int, f fault) fault {
	var begun *fault
	return fault{
		kind: f.kind, what: f.what, parts: []string{"zones"},
		begin: func(w *world) {
			if !zs.claimed.CompareAndSwap(false, true) {
				return
			}
			begun = &f
			if d := zs.deployment; d != nil && !zs.canSpare(zs.all()[k]) {
				f.parts = dice{nodes: hostCount}.names()
				begun = new(d.disturbing(f))
			}
			begun.begin(w)
		},
		end: func(w *world) int {
			if begun == nil {
				return 0
			}
			defer zs.claimed.Store(false)
			return begun.end(w)
		},
	}
}

// forGood destroys a zone's objects or replaces it, by calling lose, if the journals promise to survive that now.
func (zs *zones) forGood(k int, lose func(*zone) bool) bool {
	if !zs.claimed.CompareAndSwap(false, true) {
		return false
	}
	defer zs.claimed.Store(false)
	z := zs.all()[k]
	return zs.canSpare(z) && lose(z)
}

// empty deletes the objects of a zone. It leaves a fence whose writer may still go on: journals do not survive its loss.
func (zs *zones) empty(z *zone) bool {
	if !z.emptyUnlessFenced(slices.Collect(maps.Keys(zs.openChains()))) {
		return false
	}
	zs.w.logf("%s is emptied", z.host)
	return true
}

// emptiedZone empties a zone beside running nodes.
func (zs *zones) emptiedZone(d dice) fault {
	k := d.IntN(zs.count)
	hits := 0
	return fault{
		kind: "emptied-zone", what: fmt.Sprint("zone", k+1),
		begin: func(*world) {
			if zs.forGood(k, zs.empty) {
				hits++
			}
		},
		end: func(*world) int { return hits },
	}
}

// killWithLoss kills a node of a cluster, and empties a zone in the same moment.
func (zs *zones) killWithLoss(d dice) fault {
	k := d.IntN(zs.count)
	return d.life("kill-with-emptied-zone", func(x *ending) {
		if zs.forGood(k, zs.empty) {
			x.kill()
		}
	})
}

// replaceLast gives the nodes that start from now on an empty bucket in place of the last one. The others stay, so
// any two settings of a run have enough members in common.
func (zs *zones) replaceLast(old *zone) bool {
	zs.w.logf("%s gets another bucket", old.host)
	zs.mu.Lock()
	defer zs.mu.Unlock()
	zs.inUse[zs.count-1] = newZone(zs.w, old.host, zs.w.seed)
	zs.replacedAt = time.Now()
	return true
}
