package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// The time of a run: storms, in which much goes wrong at a time, and a calm after
// each, in which nothing new does.
const (
	storms    = 3
	stormSpan = 140 * time.Second
	calmSpan  = 100 * time.Second
	faultsMax = 11 // of a storm
	// What goes wrong lasts from faultMin on, and faultMin+faultSpan at most:
	// longer than a lease.
	faultMin  = time.Second
	faultSpan = 44 * time.Second
)

// fault is something that goes wrong for a while.
type fault struct {
	kind string // in a word
	what string
	// parts of the cluster are what it is done to. No two faults are done to the same
	// part at a time, so that each can be held responsible for what it does.
	parts []string
	begin func(w *world)
	// end ends it, and returns how often it hit something: 0 means that it had no
	// effect.
	end func(w *world) (hits int)
}

// event is a fault and its time, since the start.
type event struct {
	fault
	at, until time.Duration
}

func (e event) String() string {
	return fmt.Sprintf("%6.1fs to %6.1fs  %s: %s", e.at.Seconds(), e.until.Seconds(), e.kind, e.what)
}

// draw draws all that goes wrong in a run with so many nodes, in the order in which
// it begins. It depends on nothing else.
func draw(rnd *rand.Rand, nodes int) (all []event) {
	d := dice{rnd, nodes}
	for storm := range storms {
		start := time.Duration(storm) * (stormSpan + calmSpan)
		// Each storm takes one disk, or its journals: that is what journals survive.
		if storm == 1 {
			all = append(all, d.event(start, d.newcomer()))
		} else {
			all = append(all, d.event(start, d.damagedJournals()))
		}
		if e := d.event(start, d.blackout()); d.IntN(3) == 0 && !slices.ContainsFunc(all, e.collides) {
			all = append(all, e)
		}
		for range faultsMax {
			if e := d.event(start, d.fault()); !slices.ContainsFunc(all, e.collides) {
				all = append(all, e)
			}
		}
	}
	for storm := range storms {
		start := time.Duration(storm) * (stormSpan + calmSpan)
		for _, f := range []fault{d.sickness(d.IntN(nodes)), d.wrongVerdict(), d.wrongVerdict()} {
			if e := d.event(start, f); !slices.ContainsFunc(all, e.collides) {
				all = append(all, e)
			}
		}
	}
	for storm := range storms {
		start := time.Duration(storm) * (stormSpan + calmSpan)
		if e := d.event(start, d.linkFault()); !slices.ContainsFunc(all, e.collides) {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	return all
}

// event draws when something goes wrong in a storm.
func (d dice) event(start time.Duration, f fault) event {
	at := start + d.under(stormSpan-faultMin)
	return event{f, at, min(at+faultMin+d.under(faultSpan), start+stormSpan)}
}

// collides says whether both are done to the same part at a time.
func (e event) collides(other event) bool {
	return e.at < other.until && other.at < e.until &&
		slices.ContainsFunc(e.parts, func(p string) bool { return slices.Contains(other.parts, p) })
}

// dice draws what depends on chance.
type dice struct {
	*rand.Rand
	nodes int
}

func (d dice) under(t time.Duration) time.Duration { return time.Duration(d.Int64N(int64(t))) }

// pick draws some of the nodes: at least one, and not all.
func (d dice) pick() []int {
	some := d.Perm(d.nodes)[:1+d.IntN(d.nodes-1)]
	slices.Sort(some)
	return some
}

// fault draws something that goes wrong.
func (d dice) fault() fault {
	kinds := []func(dice) fault{
		dice.kill, dice.kill, dice.powerCut, dice.powerCut, dice.stop, dice.pause, dice.pause,
		dice.badDisk, dice.slowDisk, dice.handOver, dice.fullDisk, dice.clockStep,
		dice.partition, dice.partition, dice.partition, dice.oneWay, dice.triangle, dice.noStore, dice.noClients, dice.badLinks,
		dice.store, dice.store, dice.store, dice.store, dice.denial, dice.noBucket, dice.lateCreates,
		dice.latePacks, dice.stalledCycle, dice.portCut, dice.refusing,
	}
	return kinds[d.IntN(len(kinds))](d)
}
