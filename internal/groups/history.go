package groups

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/internal/topics"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

const (
	sampleEvery = 15 * time.Second
	samplesMax  = int(time.Hour / sampleEvery)
	// historiesMax bounds the pairs of a group and a topic whose lag a node remembers. Each takes 2 KiB.
	historiesMax  = 2000
	samplesAtOnce = 16
	unknownLag    = -1
)

// pair is a group in a topic. It has no names, so a group or topic that is created again starts a new history.
type pair struct {
	group uint64         // see stored.identity
	topic fragment.LogID // of partition 0
}

var serials atomic.Uint64

// identity tells a group from earlier ones of its name. It is not stored, so it is given on first use.
func (g *stored) identity() uint64 {
	if g.serial == 0 {
		g.serial = serials.Add(1)
	}
	return g.serial
}

// history is the lag of this node's groups in the last hour.
type history struct {
	mu   sync.Mutex
	end  time.Time // of the last sample of every pair
	lags map[pair][]int64
}

// TailFunc returns the tail of a log.
type TailFunc func(context.Context, fragment.LogID) (fragment.LSN, error)

// SampleLag starts to record the lag of this node's groups, until Close. It starts no coordinator
// and attaches no log, so it writes nothing. tail must not poll the bucket.
func (s *Service) SampleLag(tail TailFunc) {
	ctx := s.shards.Context()
	s.shards.Go(func() {
		for retry.Sleep(ctx, time.Until(time.Now().Truncate(sampleEvery).Add(sampleEvery))) == nil {
			at := time.Now().Round(sampleEvery)
			lags, complete := s.sample(ctx, tail)
			s.history.add(at, lags, complete)
		}
	})
}

// sample returns the present lags, and whether all shards have answered.
func (s *Service) sample(ctx context.Context, tail TailFunc) (_ map[pair]int64, complete bool) {
	byShard, failed := s.readTables()
	all := slices.Concat(byShard...)
	type partition struct {
		topic fragment.LogID // 0: deleted
		tail  fragment.LSN
		err   error
	}
	partitions := map[fragment.LogID]*partition{}
	for _, d := range all {
		for _, o := range d.offsets {
			partitions[o.Log] = nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sampleEvery/2)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(samplesAtOnce)
	for log := range partitions {
		p := &partition{}
		s.cfg.Meta.View(func(m *fsm.State) {
			if l, ok := m.Log(log); ok {
				topic, _ := fsm.SplitPartition(l.Name)
				p.topic = firstLog(m, topic)
			}
		})
		if partitions[log] = p; p.topic != 0 {
			g.Go(func() error {
				p.tail, p.err = tail(ctx, log)
				return nil
			})
		}
	}
	_ = g.Wait() // each partition has its own error
	lags := map[pair]int64{}
	for _, d := range all {
		for _, o := range d.offsets {
			p := partitions[o.Log]
			switch key := (pair{d.serial, p.topic}); {
			case p.topic == 0 || o.Next < 0:
			case p.err != nil || lags[key] == unknownLag:
				lags[key] = unknownLag
			default:
				lags[key] += max(int64(p.tail)-1-o.Next, 0)
			}
		}
	}
	return lags, failed == 0
}

func firstLog(m *fsm.State, topic string) fragment.LogID {
	if l, ok := m.Partition(topic, 0); ok {
		return l.ID
	}
	return 0
}

// add takes in a sample, and forgets the pairs that a complete one lacks. Of too many pairs it
// keeps those with the highest lag in the last hour.
func (h *history) add(at time.Time, sample map[pair]int64, complete bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	steps := int(at.Sub(h.end) / sampleEvery)
	if steps == 0 {
		return
	} else if steps < 0 || steps >= samplesMax { // the first sample, or the clock was set
		h.lags = nil
	}
	peaks := maps.Clone(sample)
	for key, lags := range h.lags {
		if _, ok := sample[key]; ok || !complete {
			peaks[key] = max(peaks[key], slices.Max(lags))
		}
	}
	keys := slices.SortedFunc(maps.Keys(peaks), func(a, b pair) int {
		return cmp.Or(cmp.Compare(peaks[b], peaks[a]), cmp.Compare(a.group, b.group), cmp.Compare(a.topic, b.topic))
	})
	next := map[pair][]int64{}
	for _, key := range keys[:min(len(keys), historiesMax)] {
		lags, more := h.lags[key], steps
		if lags == nil {
			lags, more = make([]int64, 0, samplesMax), 1
		}
		lags = slices.Delete(lags, 0, max(len(lags)+more-samplesMax, 0))
		for range more {
			lags = append(lags, unknownLag)
		}
		if lag, ok := sample[key]; ok {
			lags[len(lags)-1] = lag
		}
		next[key] = lags
	}
	h.end, h.lags = at, next
}

// of returns nil if the pair has no samples.
func (h *history) of(key pair) *logv1.LagHistory {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lags[key] == nil {
		return nil
	}
	return &logv1.LagHistory{EndMicros: h.end.UnixMicro(), StepMicros: sampleEvery.Microseconds(), Lags: slices.Clone(h.lags[key])}
}

func (s *Service) addHistory(g *logv1.Group, serial uint64) {
	for _, t := range g.Topics {
		key := pair{group: serial}
		name, _ := topics.LogName(t.Name) // it was made from a log's name
		s.cfg.Meta.View(func(m *fsm.State) { key.topic = firstLog(m, name) })
		t.History = s.history.of(key)
	}
}
