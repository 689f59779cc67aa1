package shardlog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// attachesAtOnce bounds the logs that one call of Attach works on at a time.
const attachesAtOnce = 64

// Attach gives a writer to those of the logs that never had one, which records their ids and
// names in the bucket. Call it before a position in them is stored.
//
// Tables know logs only by id. A recovery without metadata finds no trace of a log that was never
// attached, so the log comes back under a new id, and the position would be dropped. Its consumer
// might then start at the tail, and skip what was appended meanwhile.
func (s *Set) Attach(ctx context.Context, logs ...fragment.LogID) error {
	var unwritten []fragment.LogID
	s.cfg.Meta.View(func(m *fsm.State) {
		for _, id := range logs {
			// A log that this node does not know yet was created just now.
			if l, ok := m.Log(id); ok && len(l.Extents) == 0 || id > m.HighestLog() {
				unwritten = append(unwritten, id)
			}
		}
	})
	if len(unwritten) == 0 {
		return nil
	}
	slices.Sort(unwritten)
	// The router does not pass on a call whose context says that it was forwarded already.
	routed, cancel := context.WithTimeout(s.ctx, callPatience)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	var g errgroup.Group
	g.SetLimit(attachesAtOnce)
	for _, log := range slices.Compact(unwritten) {
		g.Go(func() error {
			// No producer has this id. The writer attaches the log, refuses once that is durable,
			// and stores nothing else.
			_, err := s.cfg.Logs.OpenProducer(routed, api.OpenRequest{Log: log, ID: math.MaxUint64})
			if err == nil || errors.Is(err, api.ErrUnknownProducer) || errors.Is(err, api.ErrNotFound) {
				return nil // the caller finds out by itself that a log is deleted
			}
			return fmt.Errorf("%w: record the empty log %d in the bucket: %v", api.ErrUnavailable, log, err)
		})
	}
	return g.Wait()
}
