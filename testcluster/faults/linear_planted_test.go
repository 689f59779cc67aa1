package faults

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/figures"
)

// plant is a way to make a history wrong: plant.at changes what is next to its
// operations o and p, if they are fit for it. It is by the reason given that
// there is no order then, whatever else happened.
type plant struct {
	name, reason string
	at           func(h *history, o, p *operation) bool
}

// shows says whether p, an append, was acknowledged before o was called, and is the
// last thing that o tells of.
func (o *operation) shows(p *operation) bool {
	return p.acked() && p.ret < o.call && o.tail == p.end()
}

var plants = []plant{
	{"a stale tail", "an append was acknowledged before it was asked for, and ends behind it", func(_ *history, o, p *operation) bool {
		if o.kind != tails || !o.shows(p) {
			return false
		}
		o.tail--
		return true
	}},
	{"a read that misses something", "an append was acknowledged before the read began, which came to the end of the log", func(_ *history, o, p *operation) bool {
		if o.kind != reads || !o.shows(p) || len(o.entries) == 0 {
			return false
		}
		o.entries = o.entries[:len(o.entries)-1]
		o.tail--
		return true
	}},
	{"an append that is lost", "it was acknowledged, and the last read came to the end without it", func(h *history, o, _ *operation) bool {
		last := &h.ops[len(h.ops)-1]
		if !o.acked() || o.end() != last.tail {
			return false
		}
		last.entries = last.entries[:o.lsn-1]
		last.tail = o.lsn
		return true
	}},
	{"an append that was refused, and is there", "nobody else appended its entries", func(_ *history, o, _ *operation) bool {
		if !o.acked() {
			return false
		}
		o.outcome, o.lsn = testcluster.Refused, 0
		return true
	}},
	{"LSNs that are swapped", "the last read shows other entries there", func(_ *history, o, p *operation) bool {
		if !o.acked() || !p.acked() || o == p {
			return false
		}
		o.lsn, p.lsn = p.lsn, o.lsn
		return true
	}},
	{"an append that appears, and disappears", "a read shows its entry where the last read shows another", func(h *history, o, p *operation) bool {
		if o.kind != appends || o.outcome != testcluster.Unknown || slices.Contains(h.contents(), o.entries[0]) ||
			p.kind != reads || len(p.entries) == 0 || p.ret < o.call {
			return false
		}
		p.entries[len(p.entries)-1] = o.entries[0]
		return true
	}},
	{"an append that is there twice", "nobody appended it again", func(h *history, o, _ *operation) bool {
		last := &h.ops[len(h.ops)-1]
		if !o.acked() {
			return false
		}
		last.entries = append(last.entries, o.entries...)
		last.tail = last.end()
		return true
	}},
	{"appends in the wrong order", "one was acknowledged, and another took an LSN below it that only began then", func(_ *history, o, p *operation) bool {
		if !o.acked() || !p.acked() || o.ret >= p.call {
			return false
		}
		o.call, o.ret, p.call, p.ret = p.call, p.ret, o.call, o.ret
		return true
	}},
	{"a condition that did not hold", "the append is not where it asked to be", func(_ *history, o, _ *operation) bool {
		if !o.acked() || o.ifTail == 0 {
			return false
		}
		o.ifTail++
		return true
	}},
}

// in makes a copy of a history wrong, at a place drawn by chance; nil: there is
// none, or it was not found.
func (p plant) in(h *history, rnd *rand.Rand) *history {
	spoilt := &history{name: h.name, seed: h.seed, ops: slices.Clone(h.ops)}
	for i := range spoilt.ops {
		spoilt.ops[i].entries = slices.Clone(spoilt.ops[i].entries)
	}
	others := len(h.ops) - 1
	for range others * others {
		if p.at(spoilt, &spoilt.ops[rnd.IntN(others)], &spoilt.ops[rnd.IntN(others)]) {
			return spoilt
		}
	}
	return nil
}

// TestPlanted: whatever is wrong with a history of a real cluster is found.
func TestPlanted(t *testing.T) {
	const want, logs = 50, 5
	rnd := rand.New(rand.NewPCG(fixedSeed(), 0))
	all := spareHistories
	spareHistories = nil
	if all == nil {
		all = live(t, fixedSeed(), logs, 0).all
	}
	for _, h := range all[:logs] {
		require.Equal(t, porcupine.Ok, h.check(), "before anything is planted")
	}
	planted, found := 0, 0
	for tries := 0; planted < want; tries++ {
		require.Less(t, tries, 10*want, "there is hardly a place to plant anything")
		p, h := plants[tries%len(plants)], all[rnd.IntN(logs)]
		spoilt := p.in(h, rnd)
		if spoilt == nil {
			continue
		}
		planted++
		if got := spoilt.check(); got == porcupine.Illegal {
			found++
		} else {
			t.Errorf("seed %d: %s in %s, which is wrong since %s, is %v", fixedSeed(), p.name, h.name, p.reason, got)
		}
	}
	figures.Record(t, figures.Planted, found)
}
