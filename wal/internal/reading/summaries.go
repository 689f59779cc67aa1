package reading

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
)

// An index is sorted by id, and a listing by name. With very many logs, each log of a page may thus need other blocks, and
// the cache cannot hold them all. So once listings have looked at as many blocks of a sealed chain as it has, the node
// reads its indexes once, and keeps a summary for as long as listings go on.
const (
	// indexBytesPerLog is about what an idle log takes in a row block.
	indexBytesPerLog = 64
	// summarizedBlocksMin spares the chains that the cache holds well.
	summarizedBlocksMin = 8
	// summaryReadPerLog bounds the bytes of index that a summary may read for each log that ends on its chain.
	summaryReadPerLog = 2 << 10
	summariesAtOnce   = 4
	summaryWait       = 5 * time.Second
	summaryIdle       = 5 * time.Minute
)

// summaries holds the summaries of a node. The zero value is ready.
type summaries struct {
	mu     sync.Mutex
	chains map[fragment.Epoch]*listedChain // nil unless expireSummaries runs
}

// listedChain is a sealed chain whose logs were listed. summaries.mu guards it.
type listedChain struct {
	record  *fsm.Chain // another record may have other indexes
	logs    int
	blocks  int  // about how many the listings have needed
	tried   bool // a call has begun to summarize it
	summary summary
	used    time.Time
}

// PrepareListing begins the summaries that pay off with one more page, and waits a while for them. They go on without the
// caller, whose deadline may be too short. page is sorted by last chain and id.
func (s *Service) PrepareListing(ctx context.Context, page []*fsm.Log) {
	due := s.countBlocks(page)
	made := make(chan struct{})
	if len(due) == 0 || !s.tasks.Go(func() { s.summarizeAll(due, made) }) {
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

// summarizeAll closes made at its end. A chain that it cannot summarize is described block by block, which also reports damage.
func (s *Service) summarizeAll(chains []*listedChain, made chan<- struct{}) {
	defer close(made)
	var making errgroup.Group
	making.SetLimit(summariesAtOnce)
	for _, c := range chains {
		making.Go(func() error {
			sums, err := summarize(s.tasks.Context(), s.meta.Store, c.record, c.logs*summaryReadPerLog)
			if err != nil {
				s.meta.Logger.Debug("summarize a chain for listings", "chain", c.record.Epoch, "err", err)
			}
			s.summaries.mu.Lock()
			defer s.summaries.mu.Unlock()
			c.summary = sums
			return nil
		})
	}
	_ = making.Wait() // no task returns an error
}

// countBlocks notes the blocks that a page needs, and returns the chains that the caller is to summarize.
func (s *Service) countBlocks(page []*fsm.Log) (due []*listedChain) {
	logsPerBlock := max(indexstore.Limits.Block/indexBytesPerLog, 1)
	needs := make(map[fragment.Epoch]*listedChain)
	s.meta.View(func(m *fsm.State) {
		var lastBlock int
		for _, l := range page {
			x, _ := l.Last()
			need := needs[x.Epoch]
			if need == nil {
				record, _ := m.Chain(x.Epoch)
				need = &listedChain{record: record, logs: fsm.UserLogCountOn(m, x.Epoch)}
				needs[x.Epoch] = need
				lastBlock = -1
			}
			if block := int(l.ID) / logsPerBlock; block != lastBlock {
				need.blocks++
				lastBlock = block
			}
		}
	})
	all := &s.summaries
	all.mu.Lock()
	defer all.mu.Unlock()
	for epoch, need := range needs {
		blocks := need.logs / logsPerBlock
		if need.record == nil || need.record.State != fsm.ChainSealed || blocks < summarizedBlocksMin {
			continue
		}
		if all.chains == nil {
			all.chains = make(map[fragment.Epoch]*listedChain)
			s.tasks.Go(s.expireSummaries)
		}
		c := all.chains[epoch]
		if c != nil && c.record == need.record {
			c.blocks += need.blocks
		} else {
			c = need
			all.chains[epoch] = c
		}
		c.used = time.Now()
		if !c.tried && c.blocks >= blocks {
			c.tried = true
			due = append(due, c)
		}
	}
	return due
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
	if record, _ := s.meta.Chain(x.Epoch); record != c.record {
		return extentSum{}, false
	}
	return made.find(x)
}
