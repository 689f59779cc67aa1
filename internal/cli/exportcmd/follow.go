package exportcmd

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/tools/export"
)

// followedLog fails a pass once the log's name is that of a topic that has grown.
type followedLog struct {
	export.Source
	log *wpd.Log
}

func (s followedLog) Bounds(ctx context.Context) (export.Range, error) {
	r, err := s.log.Reader(ctx, wpd.Tail, wpd.Follow()) // the node checks a strict read
	if err != nil {
		return export.Range{}, err
	}
	_ = r.Close() // it only frees
	return s.Source.Bounds(ctx)
}

// keepAlive renews a log's time to live, if it has one, until stop is called. A node does that only for an open read,
// and an export has none between its passes.
func (c *exportCommand) keepAlive(ctx context.Context, log *wpd.Log) (stop func(), _ error) {
	if !c.follow {
		return func() {}, nil
	}
	info, err := log.KnownInfo(ctx)
	if err != nil || info.TTL == 0 {
		return func() {}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for ctx.Err() == nil {
			// The next pass reports a failure that lasts.
			if r, err := log.Reader(ctx, wpd.Tail, wpd.AllowStale(), wpd.AllowIncomplete()); err == nil {
				_ = r.Close() // it only frees
			}
			_ = retry.Sleep(ctx, info.TTL/3) // the loop checks ctx
		}
	})
	return func() {
		cancel()
		renewing.Wait()
	}, nil
}
