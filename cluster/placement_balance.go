package cluster

import (
	"cmp"
	"slices"
)

// plan decides which logs move: those of nodes that are being drained, then those that are in
// another zone than they should be, then busy logs to balance the traffic, then as many as it
// takes to balance the numbers of logs. active says that the last is under way, and the second
// result whether it is afterwards. nodes are changed to what the moves make of them.
func plan(nodes []nodeLoad, logs []logLoad, most int, active bool) ([]Move, bool) {
	b := newBalance(nodes)
	b.take(logs)
	for len(b.moves) < most && b.drain() {
	}
	for len(b.moves) < most && b.homeward() {
	}
	for len(b.moves) < most && b.levelTraffic() {
	}
	limit := moveStart*b.fairLogs + b.heavyLogs(logs)
	if active {
		limit = moveStop * b.fairLogs
	}
	for len(b.moves) < most {
		if !b.level(limit) {
			return b.moves, false
		}
		limit, active = moveStop*b.fairLogs, true
	}
	return b.moves, active
}

// balance is a plan in the making.
type balance struct {
	nodes  []nodeLoad
	shares []float64 // of all work, see sharesOf
	takers int
	// What each node that takes logs should have, and the sum of all logs.
	fairLogs, fairRate, allLogs float64

	logs   [][]logLoad // that may move, by owner and id
	astray []logLoad   // of these, those in a zone that is not theirs
	moves  []Move
}

func newBalance(nodes []nodeLoad) *balance {
	b := &balance{nodes: nodes}
	for _, n := range nodes {
		if n.takes {
			b.takers++
		}
	}
	b.weigh()
	return b
}

func (b *balance) weigh() {
	b.shares = sharesOf(b.nodes)
	var rate float64
	b.allLogs = 0
	for _, n := range b.nodes {
		b.allLogs += float64(n.logs)
		rate += n.rate
	}
	b.fairLogs, b.fairRate = b.allLogs/float64(max(b.takers, 1)), rate/float64(max(b.takers, 1))
}

func (b *balance) take(logs []logLoad) {
	b.logs = make([][]logLoad, len(b.nodes))
	for _, l := range logs {
		if l.rests {
			continue
		}
		if l.zone != "" && b.nodes[l.owner].zone != l.zone && b.target(l.zone, true) >= 0 {
			b.astray = append(b.astray, l)
		} else {
			b.logs[l.owner] = append(b.logs[l.owner], l)
		}
	}
}

// gap returns by how much of a fair share the numbers of logs differ, as far as level counts it.
func (b *balance) gap() (gap float64) {
	for from := range b.nodes {
		for to, n := range b.nodes {
			if n.takes && b.allLogs > 0 {
				gap = max(gap, b.surplus(from, to)/b.fairLogs)
			}
		}
	}
	return gap
}

// surplus returns how many more logs one node has than another. It is less if the other has more
// traffic: choose keeps new logs away from a busy node, and level must not bring them there.
func (b *balance) surplus(from, to int) float64 {
	logs := float64(b.nodes[from].logs) - float64(b.nodes[to].logs)
	if b.nodes[to].rate <= b.nodes[from].rate {
		return logs
	}
	return min(logs, (b.shares[from]-b.shares[to])*b.allLogs)
}

// target returns the node with the least to do of those that take logs, in the
// zone if there is one or it is a must, and -1 if there is none.
func (b *balance) target(zone string, must bool) int {
	best := -1
	for i, n := range b.nodes {
		if n.takes && (zone == "" || n.zone == zone) && (best < 0 || b.shares[i] < b.shares[best]) {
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
		if last := len(b.logs[i]) - 1; n.leaves && last >= 0 {
			if to := b.target(b.logs[i][last].zone, false); to >= 0 {
				b.move(i, last, to)
				return true
			}
		}
	}
	return false
}

// homeward moves one log into its zone.
func (b *balance) homeward() bool {
	last := len(b.astray) - 1
	if last < 0 {
		return false
	}
	l := b.astray[last]
	b.astray = b.astray[:last]
	b.logs[l.owner] = append(b.logs[l.owner], l)
	b.move(l.owner, len(b.logs[l.owner])-1, b.target(l.zone, true))
	return true
}

// level moves one log from a node with many to one with few, if they differ by more than
// limit logs and by less afterwards. So no log goes back and forth.
func (b *balance) level(limit float64) bool {
	order := b.order(func(n nodeLoad) float64 { return float64(n.logs) })
	for h := len(order) - 1; h > 0; h-- {
		from := order[h]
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

// movable reports whether a log may go to another node. None leaves its own zone for balance.
func (b *balance) movable(l logLoad, from, to int) bool {
	return b.nodes[to].takes && (l.zone == "" || l.zone != b.nodes[from].zone || l.zone == b.nodes[to].zone)
}

// quietest returns the log of a node that level moves to another, -1 if there is none. It is
// never one that levelTraffic would move back.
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

// rateOf returns the most that a log's steady rate can be.
func (b *balance) rateOf(l logLoad, node int) float64 { return cmp.Or(l.rate, b.nodes[node].unlisted) }

// move moves the log with that index.
func (b *balance) move(from, index, to int) {
	l := b.logs[from][index]
	b.moves = append(b.moves, Move{Log: l.id, From: b.nodes[from].identity, To: b.nodes[to].identity})
	b.logs[from] = slices.Delete(b.logs[from], index, index+1)
	n := &b.nodes[from]
	rate := b.rateOf(l, from)
	n.logs--
	n.rate, n.steady = max(n.rate-rate, 0), max(n.steady-rate, 0)
	b.nodes[to].logs++
	b.nodes[to].rate += rate
	b.weigh()
}
