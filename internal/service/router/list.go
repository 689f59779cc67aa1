package router

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// A page is made from metadata that the leader has confirmed after the call. So every entry that was acknowledged
// before is on the chain that the page names, or on an earlier one, and that chain's writer knows of it. The writer's
// answer therefore needs no confirmation of its own.

const (
	// listingWait bounds each step of a page's confirmation.
	listingWait = 3 * time.Second
	// confirmationsAtOnce is how many logs in a takeover are confirmed concurrently.
	confirmationsAtOnce = 16
)

// List implements logservice.Catalog.
func (s *Router) List(ctx context.Context, r logservice.Listing) ([]api.LogInfo, error) {
	return locally(ctx, s, func(l *wal.Service) ([]api.LogInfo, error) {
		page, final, err := l.List(ctx, r)
		if err != nil || final || len(page) == 0 {
			return page, err
		}
		request := logservice.Written{Prefix: r.Prefix, After: r.After, UpTo: page[len(page)-1].Name, Limit: r.Limit}
		logsAt, moving := s.byWriter(page)
		var asking sync.WaitGroup
		var mu sync.Mutex
		for addr, logs := range logsAt {
			asking.Go(func() {
				moved := s.confirmAtWriter(ctx, addr, request, logs)
				mu.Lock()
				defer mu.Unlock()
				moving = append(moving, moved...)
			})
		}
		asking.Wait()
		s.confirmEach(ctx, moving)
		return page, nil
	})
}

// ListWritten implements logservice.Catalog.
func (s *Router) ListWritten(ctx context.Context, r logservice.Written) ([]api.LogInfo, error) {
	return locally(ctx, s, func(l *wal.Service) ([]api.LogInfo, error) { return l.ListWritten(ctx, r) })
}

// byWriter returns the logs that other nodes write, by their addresses, and those that are between two writers.
func (s *Router) byWriter(page []api.LogInfo) (logsAt map[string][]*api.LogInfo, moving []*api.LogInfo) {
	logsAt = make(map[string][]*api.LogInfo)
	s.meta.View(func(m *fsm.State) {
		for i := range page {
			info := &page[i]
			chain, known := m.Chain(info.Epoch)
			switch {
			case info.TailUnconfirmed, info.Epoch != 0 && !known:
				moving = append(moving, info)
			case known && chain.Node != s.meta.Identity() && !s.single():
				addr := addressIn(m, chain.Node)
				logsAt[addr] = append(logsAt[addr], info)
			}
		}
	})
	return logsAt, moving
}

// confirmAtWriter raises the tails of logs to those at their writer, or marks them all. It returns the logs that have
// left that node meanwhile.
func (s *Router) confirmAtWriter(ctx context.Context, addr string, r logservice.Written, logs []*api.LogInfo) (moved []*api.LogInfo) {
	rows, done, err := askWriterWithin(ctx, s, addr, listingWait, func(ctx context.Context, writer *client.Service) ([]api.LogInfo, error) {
		return writer.ListWritten(ctx, r)
	})
	written := make(map[fragment.LogID]*api.LogInfo, len(rows))
	for i := range rows {
		written[rows[i].ID] = &rows[i]
	}
	for _, info := range logs {
		row := written[info.ID]
		switch {
		case (!done || err != nil) && s.isOpen(info.Epoch):
			info.TailUnconfirmed = true
		case row == nil || row.Epoch != info.Epoch:
			moved = append(moved, info)
		default:
			raiseTail(info, row.Tail)
		}
	}
	return moved
}

func (s *Router) isOpen(epoch fragment.Epoch) (open bool) {
	s.meta.View(func(m *fsm.State) {
		chain, known := m.Chain(epoch)
		open = known && chain.State == fsm.ChainOpen
	})
	return open
}

// confirmEach confirms logs one by one, which waits for their takeovers.
func (s *Router) confirmEach(ctx context.Context, logs []*api.LogInfo) {
	ctx, cancel := context.WithTimeout(ctx, listingWait)
	defer cancel()
	var calls errgroup.Group
	calls.SetLimit(confirmationsAtOnce)
	for _, info := range logs {
		calls.Go(func() error {
			tail, _, err := s.Tail(ctx, info.ID, api.Level{Linearizable: true})
			info.TailUnconfirmed = err != nil && !errors.Is(err, api.ErrDeleted)
			raiseTail(info, tail)
			return nil
		})
	}
	_ = calls.Wait() // the marks tell of failures
}

// raiseTail adds entries that this node does not know yet to a description. Sizes and extents stay as they are.
func raiseTail(info *api.LogInfo, tail fragment.LSN) {
	if tail <= info.Tail {
		return
	}
	if info.Config.Durability == api.DurabilityJournal && !info.Fallback {
		info.NotUploaded += uint64(tail - info.Tail)
	}
	info.Tail = tail
}
