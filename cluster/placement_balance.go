package cluster

import (
	"cmp"
	"slices"
)

// plan chooses up to most moves. In order of priority, it empties draining nodes, moves logs
// to their configured zone, balances traffic, and balances the numbers of logs. active says
// that the last of these is still in progress from an earlier plan, and the second result is
// its next value. plan updates nodes to their loads after the moves.
func plan(nodes []nodeLoad, logs []logLoad, most int, active bool) ([]Move, bool) {
	b := newBalance(nodes)
	b.addLogs(logs)
	for len(b.moves) < most && b.drain() {
	}
	for len(b.moves) < most && b.moveToZone() {
	}
	for len(b.moves) < most && b.levelTraffic() {
	}
	limit := moveStart*b.fairLogs + b.heavyLogs(logs)
	if active {
		limit = moveStop * b.fairLogs
	}
	for len(b.moves) < most {
		if !b.levelCounts(limit) {
			return b.moves, false
		}
		limit, active = moveStop*b.fairLogs, true
	}
	return b.moves, active
}

// balance is the working state of plan.
type balance struct {
	nodes    []nodeLoad
	shares   []float64 // each node's share of all work; see sharesOf
	eligible int       // how many nodes may get logs
	// The fair number of logs and the fair rate of an eligible node, and the total number of
	// logs.
	fairLogs, fairRate, allLogs float64

	logs      [][]logLoad // the logs that may move, by owner and sorted by id
	misplaced []logLoad   // further such logs, which are outside their configured zone
	moves     []Move
}

func newBalance(nodes []nodeLoad) *balance {
	b := &balance{nodes: nodes}
	for _, n := range nodes {
		if n.eligible {
			b.eligible++
		}
	}
	b.recompute()
	return b
}

func (b *balance) recompute() {
	b.shares = sharesOf(b.nodes)
	var rate float64
	b.allLogs = 0
	for _, n := range b.nodes {
		b.allLogs += float64(n.logs)
		rate += n.rate
	}
	b.fairLogs, b.fairRate = b.allLogs/float64(max(b.eligible, 1)), rate/float64(max(b.eligible, 1))
}

func (b *balance) addLogs(logs []logLoad) {
	b.logs = make([][]logLoad, len(b.nodes))
	for _, l := range logs {
		if l.pinned {
			continue
		}
		if l.zone != "" && b.nodes[l.owner].zone != l.zone && b.target(l.zone, true) >= 0 {
			b.misplaced = append(b.misplaced, l)
		} else {
			b.logs[l.owner] = append(b.logs[l.owner], l)
		}
	}
	slices.SortStableFunc(b.misplaced, func(x, y logLoad) int { return cmp.Compare(x.rate, y.rate) }) // the last moves first
}

// gap returns the largest surplus between two nodes, as a fraction of the fair number of logs.
func (b *balance) gap() (gap float64) {
	for from := range b.nodes {
		for to, n := range b.nodes {
			if n.eligible && b.allLogs > 0 {
				gap = max(gap, b.surplus(from, to)/b.fairLogs)
			}
		}
	}
	return gap
}

// surplus returns how many more logs one node has than another. It is reduced if the other has
// more traffic: choose keeps new logs away from a busy node, and levelCounts must not undo
// that.
func (b *balance) surplus(from, to int) float64 {
	logs := float64(b.nodes[from].logs) - float64(b.nodes[to].logs)
	if b.nodes[to].rate <= b.nodes[from].rate {
		return logs
	}
	return min(logs, (b.shares[from]-b.shares[to])*b.allLogs)
}

// target returns the least loaded eligible node in a zone, or -1. If the zone is empty, or has
// no such node and must is false, it considers all zones.
func (b *balance) target(zone string, must bool) int {
	best := -1
	for i, n := range b.nodes {
		inZone := zone == "" || n.zone == zone
		if !n.eligible || !inZone {
			continue
		}
		if best < 0 || b.shares[i] < b.shares[best] {
			best = i
		}
	}
	if best < 0 && zone != "" && !must {
		return b.target("", false)
	}
	return best
}

// drain moves one log off a node that is being drained.
func (b *balance) drain() bool {
	for i, n := range b.nodes {
		if last := len(b.logs[i]) - 1; n.draining && n.logs > 0 && last >= 0 {
			if to := b.target(b.logs[i][last].zone, false); to >= 0 {
				b.move(i, last, to)
				return true
			}
		}
	}
	return false
}

// moveToZone moves one log into its zone.
func (b *balance) moveToZone() bool {
	last := len(b.misplaced) - 1
	if last < 0 {
		return false
	}
	l := b.misplaced[last]
	b.misplaced = b.misplaced[:last]
	b.logs[l.owner] = append(b.logs[l.owner], l)
	b.move(l.owner, len(b.logs[l.owner])-1, b.target(l.zone, true))
	return true
}

// levelCounts moves one log from a node with many to one with few. The difference must exceed
// limit, and must shrink by the move, so that no log moves back and forth.
func (b *balance) levelCounts(limit float64) bool {
	order := b.order(func(n nodeLoad) float64 { return float64(n.logs) })
	for h := len(order) - 1; h > 0; h-- {
		from := order[h]
		if b.nodes[from].mostlyIdle { // a move would most likely take a log that does not count
			continue
		}
		for _, to := range order[:h] {
			if gap := b.surplus(from, to); gap <= limit || gap < 2 {
				continue
			}
			if i := b.quietest(from, to); i >= 0 {
				b.move(from, i, to)
				return true
			}
		}
	}
	return false
}

// order returns the indexes of the nodes, in ascending order of a value.
func (b *balance) order(by func(nodeLoad) float64) []int {
	order := make([]int, len(b.nodes))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(by(b.nodes[i]), by(b.nodes[j])) })
	return order
}

// movable reports whether balancing may move a log to a node. It never moves a log out of its
// configured zone.
func (b *balance) movable(l logLoad, from, to int) bool {
	return b.nodes[to].eligible && (l.zone == "" || l.zone != b.nodes[from].zone || l.zone == b.nodes[to].zone)
}

// quietest returns the index of the least busy log that levelCounts may move between two
// nodes, or -1. It never returns a log that levelTraffic would move back.
func (b *balance) quietest(from, to int) int {
	best, least := -1, 0.0
	for i := len(b.logs[from]) - 1; i >= 0; i-- {
		l := b.logs[from][i]
		if rate := b.rateOf(l, from); b.movable(l, from, to) && (best < 0 || rate < least) {
			if best, least = i, rate; l.rate == 0 {
				break
			}
		}
	}
	if least > 0 && b.nodes[to].rate-b.nodes[from].rate+2*least > b.rateTolerance()/2 {
		return -1
	}
	return best
}

// rateOf returns a log's steady rate, or an upper bound if its node did not report it.
func (b *balance) rateOf(l logLoad, node int) float64 { return cmp.Or(l.rate, b.nodes[node].unlisted) }

// move moves the log with that index.
func (b *balance) move(from, index, to int) {
	l := b.logs[from][index]
	b.moves = append(b.moves, Move{Log: l.id, From: b.nodes[from].identity, To: b.nodes[to].identity})
	b.logs[from] = slices.Delete(b.logs[from], index, index+1)
	n := &b.nodes[from]
	rate := b.rateOf(l, from)
	n.logs -= min(n.logs, 1)
	n.rate, n.steady = max(n.rate-rate, 0), max(n.steady-rate, 0)
	b.nodes[to].logs++
	b.nodes[to].rate += rate
	b.recompute()
}
