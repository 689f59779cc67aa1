package groups

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	sampleEvery = 15 * time.Second
	samplesMax  = int(time.Hour / sampleEvery)
	// historiesMax bounds the pairs of a group and a topic whose lag a node remembers. Each takes 2 KiB.
	historiesMax = 2000
	unknownLag   = -1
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

// SampleLag starts to record the lag of this node's groups, until Close. It starts no coordinator
// and attaches no log, so it writes nothing. tail must not poll the bucket.
func (s *Service) SampleLag(tail shardlog.TailFunc) {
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
func (s *Service) sample(ctx context.Context, tail shardlog.TailFunc) (_ map[pair]int64, complete bool) {
	byShard, failed := s.readTables()
	ctx, cancel := context.WithTimeout(ctx, sampleEvery/2)
	defer cancel()
	return s.lags(ctx, slices.Concat(byShard...), tail), failed == 0
}

// lags returns the lag of each group in each of its topics, or unknownLag if a partition does not answer.
// It looks each partition up once, however many groups read it.
func (s *Service) lags(ctx context.Context, all []Description, tail shardlog.TailFunc) map[pair]int64 {
	type partition struct {
		topic fragment.LogID // 0: deleted
		index int            // in tails
	}
	var logs []fragment.LogID
	partitions := map[fragment.LogID]partition{}
	for _, d := range all {
		for _, o := range d.offsets {
			if _, seen := partitions[o.Log]; !seen {
				partitions[o.Log] = partition{}
				logs = append(logs, o.Log)
			}
		}
	}
	slices.Sort(logs) // so that consecutive look-ups take the same way through the metadata
	topicOf := s.topicFinder()
	var existing []fragment.LogID
	for _, log := range logs {
		if topic := topicOf(log); topic != 0 {
			partitions[log] = partition{topic, len(existing)}
			existing = append(existing, log)
		}
	}
	tails, _ := tail.Each(ctx, existing) // a missing one makes its pairs unknown
	lags := map[pair]int64{}
	for _, d := range all {
		for _, o := range d.offsets {
			p := partitions[o.Log]
			if p.topic == 0 || o.Next < 0 {
				continue
			}
			key := pair{d.serial, p.topic}
			if sum := lags[key]; tails[p.index] == 0 || sum == unknownLag {
				lags[key] = unknownLag
			} else {
				lags[key] = sum + max(int64(tails[p.index])-1-o.Next, 0)
			}
		}
	}
	return lags
}

// topicFinder returns a function that finds partition 0 of a log's topic, or 0 if the log is deleted.
// It is fastest for the partitions of one topic after another.
func (s *Service) topicFinder() func(fragment.LogID) fragment.LogID {
	var lastName string
	var last fragment.LogID
	return func(log fragment.LogID) (first fragment.LogID) {
		s.cfg.Meta.View(func(m *fsm.State) {
			l, ok := m.Log(log)
			if !ok {
				return
			}
			if name, _ := fsm.SplitPartition(l.Name); name != lastName {
				lastName, last = name, firstLog(m, name)
			}
			first = last
		})
		return first
	}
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
