package sim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

// busySpan is how long an instance appends without a pause, at most, before a fault hits it.
const busySpan = 600 * time.Millisecond

const (
	briefTakeovers = 10
	// briefScale is by how much a brief run shortens its storm.
	briefScale = 4
)

// runBriefly is runDeployment with few clients, and one short storm of the faults that concern journal buckets.
func (w *world) runBriefly() {
	w.brief = true
	w.deploy((*deployment).liveBriefly)
}

func (d *deployment) liveBriefly() {
	stop := d.beginWork()
	defer d.endWork(stop)
	if !d.startLast(1) {
		return
	}
	for _, name := range []string{logs[0], database, lasting} {
		if _, err := d.current().up.Client().Create(d.working, name, wpd.LogConfig{Durability: wpd.DurabilityJournal}); err != nil {
			d.Fatalf("create log %s: %v", name, err)
		}
	}
	if err := d.openLasting(); err != nil {
		d.Fatalf("open log %s: %v", lasting, err)
	}
	defer d.lastingReader.Close()
	defer d.closeLater(d.lastingWriter)
	d.embeds.Store(true)
	d.startFollowers()
	d.workers.Go(func() { d.supervise(d.working) })
	d.workers.Go(func() { d.zones.countFallbacks(d.working) })
	rnd := rand.New(rand.NewPCG(d.seed, 0))
	if d.takesTurns() {
		for _, x := range d.zoneTakeovers() {
			d.alone(x, rnd)
		}
	} else {
		d.storm(d.drawBriefStorm(rnd), 1)
	}
	d.calm(rnd)
	if d.Failed() {
		return
	}
	d.appendEnough(rnd)
	stop()
	d.workers.Wait()
	d.zones.end()
	journals, _ := d.seals.Chains()
	d.did(fromJournals, journals)
	d.did(journaled, d.ledger.Journaled())
}

func (d *deployment) drawBriefStorm(rnd *rand.Rand) (all []event) {
	dice := dice{rnd, hostCount + followerCount}
	takeovers := append(d.zoneTakeovers(),
		takeover{"starts-at-once", d.atOnce}, takeover{"newcomer-killed", d.newcomerKilled}, takeover{"start-beside-closing", d.besideClosing})
	for range briefTakeovers {
		all = append(all, dice.event(0, d.inBackground(oneOf(rnd, takeovers...), rnd.Uint64())))
	}
	all = d.zones.addToStorm(all, dice, 0, d.disturbing(oneOf(rnd, dice.mainOutage, dice.store, dice.lateCreates)()))
	for i := range all {
		all[i].at /= briefScale
		all[i].until /= briefScale
	}
	return all
}

// appendEnough appends until the audit has as many entries as it demands. A storm may have allowed only few.
func (d *deployment) appendEnough(rnd *rand.Rand) {
	for began := time.Now(); d.ledger.Entries(testcluster.Acknowledged) < ackedMin/storms && time.Since(began) < recoveryTime; {
		d.whileWriting(d.working, rnd, func(*instance) bool { return true })
		time.Sleep(busySpan)
	}
}

// zoneTakeovers are the takeovers that concern journal buckets.
func (d *deployment) zoneTakeovers() []takeover {
	all := []takeover{
		{"start-beside-paused-writer", d.besidePausedWriter},
		{"start-after-killed-writer", d.afterKilledWriter},
		{"start-with-lost-zone", d.withLostZone},
	}
	if d.zones.count == 1 {
		return all
	}
	return append(all, takeover{"start-with-emptied-zone", d.withEmptiedZone}, takeover{"start-with-other-member", d.withOtherMember})
}

// whileWriting calls f while the current instance has appends in flight.
func (d *deployment) whileWriting(ctx context.Context, rnd *rand.Rand, f func(old *instance) bool) bool {
	old := d.current()
	if old == nil {
		return false
	}
	busy, cancel := context.WithTimeout(ctx, 2*busySpan)
	defer cancel()
	d.keepBusy(busy, rnd, old)
	return sleepUpTo(ctx, rnd, busySpan) && f(old)
}

// besidePausedWriter resumes a writer while its successor fences the journals, or after it has swept them.
func (d *deployment) besidePausedWriter(ctx context.Context, rnd *rand.Rand) bool {
	return d.whileWriting(ctx, rnd, func(old *instance) bool {
		resume := d.pause(old.host)
		in := d.startOne()
		sleepUpTo(ctx, rnd, oneOf(rnd, 1500*time.Millisecond, 6*time.Second))
		held := resume()
		return opens(ctx, in) && held
	})
}

func (d *deployment) afterKilledWriter(ctx context.Context, rnd *rand.Rand) bool {
	return d.whileWriting(ctx, rnd, func(old *instance) bool { return d.kill(old) && opens(ctx, d.startOne()) })
}

// withLostZone loses a zone, and the instance with it or shortly after. The next one must serve before the zone
// returns, if the open chains can spare it.
func (d *deployment) withLostZone(ctx context.Context, rnd *rand.Rand) bool {
	return d.whileWriting(ctx, rnd, func(old *instance) bool {
		spare := true
		for _, z := range d.zones.all() {
			spare = spare && d.zones.canSpare(z)
		}
		lost := d.zones.lostZone(dice{rnd, hostCount + followerCount})
		d.logf("%s: %s", lost.kind, lost.what)
		lost.begin(d.world)
		sleepUpTo(ctx, rnd, oneOf(rnd, time.Millisecond, 5*time.Second))
		d.kill(old)
		opened := opens(ctx, d.startOne())
		if opened && spare && d.takesTurns() {
			d.checkService()
		}
		hit := lost.end(d.world) > 0
		d.logf("over: %s", lost.kind)
		if !opened {
			d.startOne()
		} else if hit {
			d.did(lostZoneStarts, 1)
		}
		return hit
	})
}

// withEmptiedZone kills the instance, and empties a zone in the same moment.
func (d *deployment) withEmptiedZone(ctx context.Context, rnd *rand.Rand) bool {
	return d.whileWriting(ctx, rnd, func(old *instance) bool {
		return d.zones.forGood(rnd.IntN(d.zones.count), d.zones.empty) && d.kill(old) && opens(ctx, d.startOne())
	})
}

// withOtherMember starts an instance whose settings differ in one member, beside the old one or after its kill.
func (d *deployment) withOtherMember(ctx context.Context, rnd *rand.Rand) bool {
	return d.whileWriting(ctx, rnd, func(old *instance) bool {
		if !d.zones.forGood(d.zones.count-1, d.zones.replaceLast) {
			return false
		}
		if rnd.IntN(2) == 0 {
			d.kill(old)
		}
		return opens(ctx, d.startOne())
	})
}
