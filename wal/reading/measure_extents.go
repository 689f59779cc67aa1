package reading

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// A log has an extent for each start of a node that wrote to it, and each has its rows in other indexes. So the
// extents are measured concurrently.
const (
	// measuredIndexesMax is about how many indexes all descriptions of a node read at once. Beyond that, each
	// description measures one extent at a time.
	measuredIndexesMax = 256
	// chainIndexesMax is the most that one chain counts towards that.
	chainIndexesMax = 32
	// usualIndexBytes is the size from which an index counts as several. Older releases wrote large ones.
	usualIndexBytes = 128 << 10

	measuredRowsMax = 1 << 20 // of one look-up
)

// size is what some extents of a log hold, in bytes.
type size struct {
	own, shared        uint64
	trimmed, uncleaned uint64          // parts of own
	appended           fragment.Micros // of the newest own entry; 0: none
}

func (z *size) add(other size) {
	z.own += other.own
	z.shared += other.shared
	z.trimmed += other.trimmed
	z.uncleaned += other.uncleaned
	z.appended = max(z.appended, other.appended)
}

// sizeOf adds up the uploaded entries of info.Extents, and the extents that the log shares as a fork.
func (s *Service) sizeOf(ctx context.Context, l *Log, m *fsm.Log, info *api.LogInfo) (size, error) {
	sum := measurement{s: s}
	sum.group, ctx = errgroup.WithContext(ctx)
	for _, x := range m.Fork.From(m.First) {
		sum.start(ctx, x.Epoch, func() (size, error) {
			bytes, err := s.sharedBytes(ctx, l, x, m.First)
			return size{shared: bytes}, err
		})
	}
	kept := max(info.First, info.Cleaning.To)
	uploaded := info.Tail - fragment.LSN(info.NotUploaded)
	for _, x := range info.Extents {
		from, to := x.From, min(x.To, uploaded)
		summed, ok := s.summed(fsm.Extent{Epoch: x.Chain, Attachment: x.Attachment, First: x.From})
		if ok && kept <= from && summed.end <= to {
			sum.add(size{own: summed.bytes, uncleaned: summed.bytes, appended: summed.appended})
			from = summed.end // on an open chain, the rest is in no cut yet
		}
		if from < to {
			stay := segment.Stay{Log: m.ID, Attachment: x.Attachment, First: x.From}
			sum.start(ctx, x.Chain, func() (size, error) { return s.measure(ctx, x.Chain, stay, from, to, kept) })
		}
	}
	return sum.wait()
}

// measurement adds up the sizes of extents.
type measurement struct {
	s     *Service
	group *errgroup.Group

	mu  sync.Mutex
	sum size
}

func (m *measurement) add(z size) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum.add(z)
}

// start measures an extent on a chain. It waits for the result if the node reads too many indexes already.
func (m *measurement) start(ctx context.Context, chain fragment.Epoch, measure func() (size, error)) {
	weight := m.s.indexWeight(chain)
	concurrent := m.s.measuring.TryAcquire(weight)
	done := make(chan struct{})
	m.group.Go(func() error {
		defer close(done)
		if concurrent {
			defer m.s.measuring.Release(weight)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		z, err := measure()
		m.add(z)
		return err
	})
	if !concurrent {
		<-done
	}
}

func (m *measurement) wait() (size, error) {
	err := m.group.Wait()
	return m.sum, err
}

// indexWeight returns what a chain counts towards measuredIndexesMax.
func (s *Service) indexWeight(e fragment.Epoch) int64 {
	weight := int64(1)
	record, ok := s.meta.Chain(e)
	if !ok {
		return weight
	}
	weight += int64(record.Seal.Index.Size / usualIndexBytes)
	for _, cut := range record.Cuts[:min(len(record.Cuts), chainIndexesMax)] {
		weight += 1 + int64(cut.Index.Size/usualIndexBytes)
	}
	return min(weight, chainIndexesMax)
}

// measure adds up the rows of [from, to) in an extent. The entries before kept are trimmed or cleaned.
func (s *Service) measure(ctx context.Context, chain fragment.Epoch, k segment.Stay, from, to, kept fragment.LSN) (z size, _ error) {
	v, _, err := s.readable(ctx, chain)
	if err != nil {
		return size{}, err
	}
	for lookUps := 0; from < to; lookUps++ {
		if lookUps == 1 && s.cfg.CacheBytes > 0 { // it goes on in other indexes, which Rows would read one after the other
			s.reader.LoadIndexes(ctx, v.View, k, from)
		}
		rows, err := s.reader.Rows(ctx, v.View, k, from, measuredRowsMax)
		if err != nil {
			return size{}, fmt.Errorf("%w: %w", api.ErrUnavailable, err)
		}
		if len(rows) == 0 {
			break
		}
		for _, r := range rows {
			z.own += uint64(r.Length)
			if r.End() <= kept {
				z.trimmed += uint64(r.Length)
			} else {
				z.uncleaned += uint64(r.Length) * uint64(r.End()-max(r.First, kept)) / r.Count
			}
			if !r.Lost {
				z.appended = max(z.appended, r.TimeMax)
			}
			from = r.End()
		}
	}
	return z, nil
}
