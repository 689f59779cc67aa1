package cluster

import (
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

const (
	// placeMemory is how long the leader remembers a placement, so that all callers are sent
	// to the same node until the log is attached.
	placeMemory = 5 * time.Second
	// moveMemory is the least time between two moves of a log.
	moveMemory = time.Minute
	// rateMemory is the time constant of the moving average of a node's rate. It keeps bursts
	// from moving logs.
	rateMemory = 30 * time.Second
	// rateNoise is the cluster's total rate, in bytes per second, at which traffic weighs half
	// as much as the number of logs. Lower traffic weighs less.
	rateNoise = 1 << 20
)

// load tracks the load that a node reports.
type load struct {
	reported bool
	rate     float64 // bytes per second
	placed   uint64  // logs placed there since its last renewal
	before   uint64  // logs placed there between its last two renewals
}

func (l *load) update(r Report, since time.Duration) {
	reported := float64(r.BytesPerSec)
	if !l.reported {
		l.reported, l.rate = true, reported
		return
	}
	l.rate += (reported - l.rate) * (1 - math.Exp(-since.Seconds()/rateMemory.Seconds()))
	l.placed, l.before = 0, l.placed
}

// pending returns how many logs were placed on the node but may be missing from its report. A
// log appears there after one or two renewals.
func (l *load) pending() uint64 { return l.placed + l.before }

// sharesOf returns each node's share of all work: its fraction of the logs plus its fraction
// of the traffic. Low traffic is discounted by rateNoise. The shares add up to between 1 and
// 2, or to 0 if there is no work.
func sharesOf(nodes []nodeLoad) []float64 {
	shares := make([]float64, len(nodes))
	var logs, rate float64
	for _, n := range nodes {
		logs += float64(n.logs)
		rate += n.rate
	}
	for i, n := range nodes {
		if logs > 0 {
			shares[i] = float64(n.logs) / logs
		}
		shares[i] += n.rate / (rate + rateNoise)
	}
	return shares
}

// placements are a leader's recent placements and moves.
type placements struct {
	latest  map[fragment.LogID]placement
	moved   map[fragment.LogID]moved
	active  bool // the numbers of logs are being balanced
	swept   time.Duration
	scanned time.Duration // when the logs were last scanned for moves

	resume map[fragment.Epoch]fragment.LogID // where the next scan begins, for the chains that the last did not finish
}

// moved records a move that the leader has suggested.
type moved struct {
	at   time.Duration
	rate float64 // the log's steady rate then; its new writer needs a while to measure it
}

type placement struct {
	identity string
	at       time.Duration
}

func (p *placements) chosen(id fragment.LogID, now time.Duration) (string, bool) {
	x, ok := p.latest[id]
	return x.identity, ok && now-x.at < placeMemory
}

func (p *placements) choose(id fragment.LogID, identity string, now time.Duration) {
	if p.latest == nil {
		p.latest = make(map[fragment.LogID]placement)
	}
	p.sweep(now)
	p.latest[id] = placement{identity, now}
}

func (p *placements) recordMove(x Move, rate float64, now time.Duration) {
	p.choose(x.Log, x.To, now)
	if p.moved == nil {
		p.moved = make(map[fragment.LogID]moved)
	}
	p.moved[x.Log] = moved{now, rate}
}

// sweep drops expired placements and moves, at most once per placeMemory.
func (p *placements) sweep(now time.Duration) {
	if now-p.swept < placeMemory {
		return
	}
	p.swept = now
	for id, x := range p.latest {
		if now-x.at >= placeMemory {
			delete(p.latest, id)
		}
	}
	for id, x := range p.moved {
		if now-x.at >= moveMemory {
			delete(p.moved, id)
		}
	}
}
