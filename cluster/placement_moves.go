package cluster

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Move suggests that another node should write a log. The caller carries out the handover;
// otherwise the log stays where it is.
type Move struct {
	Log      fragment.LogID
	From, To string // identities
	// ReleaseOnly says that the log may be idle. From releases it, and it gets its next writer when it is used.
	ReleaseOnly bool
}

const (
	// Balancing starts when two nodes differ by more than moveStart of a fair share, and
	// continues until they differ by at most moveStop.
	moveStart = 0.25
	moveStop  = 0.05

	// scanEvery is how often the logs that have a writer are scanned while the nodes are balanced,
	// because a log's zone may have changed. scanSoon applies while they are not, because the last scan
	// may have found no log that could move, and while scans are partial.
	scanEvery = 30 * time.Second
	scanSoon  = 5 * time.Second

	// scanMax is how many logs of a chain one scan looks at. It is also about how many a node
	// reports however idle they are. Beyond that it reports only those in use, and does not say which.
	scanMax = 10_000
)

// Moves returns up to most logs that should move now. It returns ErrNotLeader if this member
// does not lead. It does not return the same log again for a minute. If it is called once a
// second, most limits the moves per second.
func (m *Member) Moves(ctx context.Context, most int) (moves []Move, err error) {
	err = m.asLeader(ctx, func(t *leaseTable) error {
		m.View(func(s *fsm.State) { moves = t.movesLocked(s, most) })
		return nil
	})
	return moves, err
}

func (t *leaseTable) movesLocked(s *fsm.State, most int) []Move {
	now := t.clock.now().mono
	nodes, _ := t.loadsLocked(s, now)
	if t.placementDelayLocked(s) > 0 || !t.placements.due(nodes, now) {
		return nil
	}
	t.placements.sweep(now)
	t.placements.scanned = now
	var moves []Move
	logs := t.logsLocked(s, nodes, now)
	moves, t.placements.active = plan(nodes, logs, most, t.placements.active)
	for k, x := range moves {
		i, _ := slices.BinarySearchFunc(logs, x.Log, func(l logLoad, id fragment.LogID) int { return cmp.Compare(l.id, id) })
		moves[k].ReleaseOnly = t.placements.partial() && logs[i].rate == 0
		t.placements.recordMove(x, logs[i].rate, now)
		t.nodes[x.To].load.placed++
	}
	for _, n := range nodes { // apply the moves now; the moving average would follow too slowly
		t.nodes[n.identity].load.rate = n.rate
	}
	return moves
}

// due reports whether it is time to scan the logs.
func (p *placements) due(nodes []nodeLoad, now time.Duration) bool {
	if p.active || now-p.scanned >= scanEvery {
		return true
	}
	for _, n := range nodes {
		if n.draining && n.logs > 0 {
			return true
		}
	}
	if now-p.scanned < scanSoon {
		return false
	}
	b := newBalance(nodes)
	return p.partial() || b.gap() > moveStart || b.unevenTraffic()
}

// logLoad is a log that has a writer.
type logLoad struct {
	id     fragment.LogID
	owner  int // index of the node
	zone   string
	rate   float64 // steady bytes per second, if it is among its node's busiest; else 0
	pinned bool    // it has moved recently, or is about to, and must not move again
}

// logsLocked returns logs that the nodes write, sorted by id. A log that is about to move counts at
// its destination. If those are all logs, it recounts each node's. Otherwise the nodes' reports stand.
func (t *leaseTable) logsLocked(s *fsm.State, nodes []nodeLoad, now time.Duration) []logLoad {
	index := make(map[string]int, len(nodes))
	rates := make(map[fragment.LogID]float64)
	for i := range nodes {
		index[nodes[i].identity] = i
		for _, l := range t.nodes[nodes[i].identity].report.Busiest {
			rates[l.Log] = float64(l.BytesPerSec)
		}
	}
	found := t.placements.scan(s)
	for id := range rates {
		if l, ok := s.Log(id); ok {
			found = append(found, l)
		}
	}
	slices.SortFunc(found, func(a, b *fsm.Log) int { return cmp.Compare(a.ID, b.ID) })

	var logs []logLoad
	counted := make([]uint64, len(nodes))
	for _, l := range slices.Compact(found) {
		_, c, attached := s.Attached(l)
		if !attached || c.State != fsm.ChainOpen {
			continue
		}
		if fsm.IsBase(l.Name) { // it stays with its cleaner, which releases it soon
			continue
		}
		x := logLoad{id: l.ID, zone: l.Config.Zone, rate: rates[l.ID]}
		if m, ok := t.placements.moved[l.ID]; ok && now-m.at < moveMemory {
			x.pinned, x.rate = true, cmp.Or(x.rate, m.rate)
		}
		owner := c.Node
		if chosen, ok := t.placements.chosen(l.ID, now); ok {
			owner = chosen
		}
		var ok bool
		if x.owner, ok = index[owner]; ok {
			counted[x.owner]++
			logs = append(logs, x)
		}
	}
	for i := range nodes {
		if t.placements.partial() {
			nodes[i].mostlyIdle = attachedTo(s, nodes[i].identity) > 2*nodes[i].logs
		} else {
			nodes[i].logs = counted[i]
		}
	}
	return logs
}

// attachedTo returns the number of users' logs on a node's open chains.
func attachedTo(s *fsm.State, identity string) (logs uint64) {
	for c := range s.Unsealed() {
		if c.State == fsm.ChainOpen && c.Node == identity {
			logs += uint64(fsm.UserLogCountOn(s, c.Epoch))
		}
	}
	return logs
}

// scan returns up to scanMax logs of each open chain. The next scan of a chain that has more goes on after them.
func (p *placements) scan(s *fsm.State) (logs []*fsm.Log) {
	from := p.resume
	p.resume = make(map[fragment.Epoch]fragment.LogID)
	for c := range s.Unsealed() {
		if c.State != fsm.ChainOpen {
			continue
		}
		end := len(logs) + scanMax
		for l := range logsAround(s, c.Epoch, from[c.Epoch]) {
			if len(logs) == end {
				p.resume[c.Epoch] = l.ID
				break
			}
			logs = append(logs, l)
		}
	}
	return logs
}

// partial reports whether the last scan has left logs out.
func (p *placements) partial() bool { return len(p.resume) > 0 }

// logsAround yields the logs of a chain from an id on, and then those before it.
func logsAround(s *fsm.State, e fragment.Epoch, from fragment.LogID) iter.Seq[*fsm.Log] {
	return func(yield func(*fsm.Log) bool) {
		for l := range fsm.LogsOnFrom(s, e, from) {
			if !yield(l) {
				return
			}
		}
		for l := range s.LogsOn(e) {
			if l.ID >= from || !yield(l) {
				return
			}
		}
	}
}
