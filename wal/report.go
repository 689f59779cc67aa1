package wal

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/chains"
)

// loadSpan is the period over which append rates are averaged.
const loadSpan = 5 * time.Second

// meter is an exponentially decaying rate: bytes from one loadSpan ago count about a third. Its owner's lock guards it.
type meter struct {
	at    time.Time
	bytes float64 // roughly those of the last loadSpan
}

func (m *meter) add(now time.Time, n int) {
	m.bytes = m.left(now) + float64(n)
	m.at = now
}

// left returns the byte count after decay.
func (m *meter) left(now time.Time) float64 {
	if m.bytes == 0 {
		return 0
	}
	return m.bytes * math.Exp(-float64(now.Sub(m.at))/float64(loadSpan))
}

// perSec is the rate, in bytes per second.
func (m *meter) perSec(now time.Time) uint64 { return uint64(m.left(now) / loadSpan.Seconds()) }

// countLocked counts an append that the log has accepted.
func (l *log) countLocked(now time.Time, entries uint64, bytes int) {
	l.load.add(now, bytes)
	l.accepted.entries += entries
	l.accepted.bytes += uint64(bytes)
}

// Report is what a node sends to the leader with each lease renewal.
type Report struct {
	Chains      []ChainReport // that it writes, by epoch
	Logs        uint64        // attached to them, and not evicted
	BytesPerSec uint64        // appended within the last seconds
}

// ChainReport describes one chain.
type ChainReport struct {
	Epoch       fragment.Epoch
	Log         fragment.LogID // the log of a dedicated chain; 0: the chain is shared
	Durable     uint64         // objects 0..Durable are durable
	Logs        uint64         // attached, and not evicted
	BytesPerSec uint64         // appended within the last seconds
}

// reports remembers each chain's accepted bytes at the previous report.
type reports struct {
	mu     sync.Mutex
	chains map[fragment.Epoch]taken
}

type taken struct {
	bytes uint64
	rate  meter
}

// Report describes the chains that this node writes. It is cheap. Rates are computed from the differences between calls, so
// call it about once a second.
func (s *Service) Report() Report {
	live := s.chains.Live()
	slices.SortFunc(live, func(a, b *chains.Chain) int { return cmp.Compare(a.Epoch, b.Epoch) })
	now := time.Now()
	var all Report
	s.reports.mu.Lock()
	defer s.reports.mu.Unlock()
	before := s.reports.chains
	s.reports.chains = make(map[fragment.Epoch]taken, len(live))
	for _, c := range live {
		t := before[c.Epoch]
		total := c.Taken.Load()
		t.rate.add(now, int(total-t.bytes))
		t.bytes = total
		s.reports.chains[c.Epoch] = t
		r := ChainReport{
			Epoch: c.Epoch, Log: c.Log, Durable: c.Writer.Durable(),
			Logs: uint64(max(c.Logs.Load(), 0)), BytesPerSec: t.rate.perSec(now),
		}
		if s.draining.Load() { // the leader takes 0 for the end of the drain
			r.Logs = uint64(c.Attached())
		}
		all.Chains = append(all.Chains, r)
		all.Logs += r.Logs
		all.BytesPerSec += r.BytesPerSec
	}
	return all
}

// Owned is a log that this node writes.
type Owned struct {
	Log         fragment.LogID
	Name        string
	Dedicated   bool   // the chain carries no other log
	BytesPerSec uint64 // appended within the last seconds

	Tail           fragment.LSN // follows the last acknowledged entry
	Entries, Bytes uint64       // accepted by this node since it last loaded the log
}

// Owned yields the logs that this node writes, in no order. Of very many logs, it leaves out those that were not used lately.
func (s *Service) Owned() iter.Seq[Owned] {
	return func(yield func(Owned) bool) {
		now := time.Now()
		for _, l := range s.logs.attached() {
			l.mu.Lock()
			c := l.chain
			o := Owned{Log: l.id, Name: l.name, BytesPerSec: l.load.perSec(now), Tail: l.read.Durable(), Entries: l.accepted.entries, Bytes: l.accepted.bytes}
			l.mu.Unlock()
			if c == nil {
				continue // detached in the meantime
			}
			o.Dedicated = c.Log != 0
			if !yield(o) {
				return
			}
		}
	}
}
