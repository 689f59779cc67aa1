package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

// startTable writes and replays a log that is compacted by key. finish must follow the end of all faults.
func (c *chaos) startTable() (finish func()) {
	const pause = 100 * time.Millisecond
	table := &testcluster.TableLoad{Name: c.log("table"), Seed: *seedFlag, Quick: 5 * time.Second}
	table.Config.Compaction = wpd.Compaction{Enabled: true, TombstoneAge: 2 * table.Quick, MaxLag: time.Second}
	c.create(table.Name, table.Config)
	replay := func(ctx context.Context) error {
		_, err := table.Replay(ctx, c.client, true, 2*pause)
		return err
	}
	write := func(ctx context.Context) error { return table.Write(ctx, c.client, pause) }

	ctx, cancel := context.WithCancel(c.ctx)
	c.Cleanup(cancel)
	var all sync.WaitGroup
	for _, step := range []func(context.Context) error{write, replay} {
		all.Go(func() {
			for retry.Sleep(ctx, pause) == nil {
				if err := step(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, wpd.ErrUnavailable) && !errors.Is(err, wpd.ErrUncertain) {
					c.failed(fmt.Errorf("log %s: %w", table.Name, err))
					return
				}
			}
		})
	}
	// With the default gc_interval, few nodes live long enough during the faults to clean.
	c.await("a replay over cleaned LSNs", func() bool {
		c.areWell()
		return table.Replays() > 0
	})
	return func() {
		cancel()
		all.Wait()
		log, err := c.client.Log(c.ctx, table.Name)
		require.NoError(c, err)
		// The audit needs a bucket that does not change.
		c.configure(log, func(config *wpd.LogConfig) { config.Compaction.Enabled = false })
		require.NoError(c, replay(c.ctx))
		c.replays = table.Replays()
		c.Logf("replays over cleaned LSNs: %d", c.replays)
	}
}
