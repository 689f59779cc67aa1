package reading

import (
	"context"
	"errors"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// A listing needs the size of every extent of its logs. Each takes a search in the indexes of its chain, one block after
// another, and the cache cannot hold all blocks. So once listings have searched as many blocks of a chain as it has, the
// node reads its indexes once, and keeps a summary for as long as listings go on.
const (
	// summarizedLogsMin spares the nodes whose listings take few searches anyway.
	summarizedLogsMin = 64
	// All summaries together have at most sumsMax extents, or sumsPerLog for each log if that is more.
	sumsMax    = 1 << 20
	sumsPerLog = 2

	summariesAtOnce = 8
	summaryWait     = 5 * time.Second
	summaryIdle     = 5 * time.Minute
)

// summaries holds the summaries of a node. The zero value is ready.
type summaries struct {
	mu     sync.Mutex
	chains map[fragment.Epoch]*listedChain // nil unless expireSummaries runs
}

// listedChain is a chain on which listed logs have extents. summaries.mu guards it.
type listedChain struct {
	record   *fsm.Chain // see sameIndexes
	searched int        // about how many blocks the listings have needed
	dueAt    int        // the value of searched from which a summary may pay off; never, if one is made or has failed
	summary  summary
	used     time.Time
}

const never = math.MaxInt

// sameIndexes reports whether two records of a chain have the same indexes. b may be nil.
func sameIndexes(a, b *fsm.Chain) bool {
	return a == b || b != nil && a.Seal == b.Seal && slices.Equal(a.Cuts, b.Cuts)
}

// PrepareListing begins the summaries that pay off with one more page, and waits a while for them. They go on without the
// caller, whose deadline may be too short.
func (s *Service) PrepareListing(ctx context.Context, page []*fsm.Log) {
	var logs int
	s.meta.View(func(m *fsm.State) { logs = m.UserLogCount() })
	if logs < summarizedLogsMin {
		return
	}
	due := s.countSearches(page)
	made := make(chan struct{})
	if len(due) == 0 || !s.tasks.Go(func() { s.summarizeAll(due, max(sumsMax, sumsPerLog*logs), made) }) {
		return
	}
	patience := time.NewTimer(summaryWait)
	defer patience.Stop()
	select {
	case <-made:
	case <-patience.C:
	case <-ctx.Done():
	}
}

// countSearches notes the blocks that a page needs, and returns the chains that the caller is to summarize.
func (s *Service) countSearches(page []*fsm.Log) (due []*listedChain) {
	extents := make(map[fragment.Epoch]int)
	for _, l := range page {
		for _, x := range l.AllExtents() {
			extents[x.Epoch]++
		}
	}
	for epoch, n := range extents {
		record, ok := s.meta.Chain(epoch)
		if !ok {
			continue
		}
		if c := s.countSearchesOn(record, n); c != nil {
			due = append(due, c)
		}
	}
	return due
}

// countSearchesOn notes so many extents on a chain. It returns the chain if that makes its summary due.
func (s *Service) countSearchesOn(record *fsm.Chain, extents int) *listedChain {
	indexes := len(indexesOf(record))
	if indexes == 0 {
		return nil
	}
	all := &s.summaries
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.chains == nil {
		all.chains = make(map[fragment.Epoch]*listedChain)
		s.tasks.Go(s.expireSummaries)
	}
	c := all.chains[record.Epoch]
	if c == nil || !sameIndexes(c.record, record) {
		c = &listedChain{record: record, dueAt: 2 * indexes} // a root and a block each
		all.chains[record.Epoch] = c
	}
	c.used = time.Now()
	c.searched += extents * bits.Len(uint(indexes)) // a binary search
	if c.searched < c.dueAt {
		return nil
	}
	c.dueAt = never
	return c
}

// summarizeAll closes made at its end. All summaries together may have extentsMax extents.
func (s *Service) summarizeAll(chains []*listedChain, extentsMax int, made chan<- struct{}) {
	defer close(made)
	parts := semaphore.NewWeighted(partBytesMax)
	var making errgroup.Group
	making.SetLimit(summariesAtOnce)
	for _, c := range chains {
		making.Go(func() error {
			if err := s.summarizeChain(c, parts, extentsMax); err != nil {
				// The chain is described block by block, which also reports damage.
				s.meta.Logger.Debug("summarize a chain for listings", "chain", c.record.Epoch, "err", err)
			}
			return nil
		})
	}
	_ = making.Wait() // no task returns an error
}

var errSummariesFull = errors.New("the summaries of other chains take all the memory for them")

func (s *Service) summarizeChain(c *listedChain, parts *semaphore.Weighted, extentsMax int) error {
	all := &s.summaries
	all.mu.Lock()
	searched := c.searched
	full := all.extentsLocked() >= extentsMax
	all.mu.Unlock()
	if full {
		return errSummariesFull
	}
	made, err := summarize(s.tasks.Context(), s.meta.Store, parts, c.record, searched)
	all.mu.Lock()
	defer all.mu.Unlock()
	if errors.Is(err, errLargeIndexes) {
		c.dueAt = 2 * searched
	}
	if err != nil {
		return err
	}
	if all.extentsLocked()+len(made) > extentsMax {
		return errSummariesFull
	}
	c.summary = made
	return nil
}

// extentsLocked returns how many extents the summaries have.
func (all *summaries) extentsLocked() (n int) {
	for _, c := range all.chains {
		n += len(c.summary)
	}
	return n
}

func (s *Service) expireSummaries() {
	for retry.Sleep(s.tasks.Context(), summaryIdle) == nil {
		if !s.summaries.expire() {
			return
		}
	}
}

// expire drops the unused summaries, and reports whether any is left.
func (all *summaries) expire() bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.chains, func(_ fragment.Epoch, c *listedChain) bool { return time.Since(c.used) >= summaryIdle })
	if len(all.chains) == 0 {
		all.chains = nil
	}
	return all.chains != nil
}

// summed returns the sum of an extent, if a summary of its chain has it.
func (s *Service) summed(x fsm.Extent) (extentSum, bool) {
	s.summaries.mu.Lock()
	c := s.summaries.chains[x.Epoch]
	var made summary
	if c != nil {
		made = c.summary
	}
	s.summaries.mu.Unlock()
	if made == nil {
		return extentSum{}, false
	}
	if record, _ := s.meta.Chain(x.Epoch); !sameIndexes(c.record, record) {
		return extentSum{}, false
	}
	return made.find(x)
}
