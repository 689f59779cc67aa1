package node

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/internal/maintenance/keycompact"
	"github.com/wpd-io/wpd/wal/retention"
)

// GCConfig tunes retention, compaction and garbage collection. A zero field selects its default.
type GCConfig struct {
	// Interval is the pause between two background cycles; default 10 minutes. Space is
	// free about two intervals after it was released. Negative: cycles run only when asked for.
	Interval time.Duration
	// CompactionDelay is how long new fragments wait so that they can be compacted together with later
	// ones, unless 1 GiB of them accumulates sooner. By default they wait for 1 hour, or until there are
	// 512 of them. A longer delay gives larger objects, and slower reads of what is not compacted yet.
	CompactionDelay time.Duration
	// CompactionBytesPerSec bounds what this node's compaction reads and writes together; a
	// request counts as at least 16 KiB. Default 64 MiB/s, negative: no limit.
	CompactionBytesPerSec int64
	// DeletesPerSec bounds how many objects this node deletes per second; default 2,000,
	// negative: no limit.
	DeletesPerSec int
}

// WithDefaults returns the configuration with its zero fields filled in.
func (c GCConfig) WithDefaults() GCConfig {
	c.Interval = cmp.Or(c.Interval, 10*time.Minute)
	c.CompactionDelay = cmp.Or(c.CompactionDelay, time.Hour)
	c.CompactionBytesPerSec = cmp.Or(c.CompactionBytesPerSec, 64<<20)
	c.DeletesPerSec = cmp.Or(c.DeletesPerSec, 2000)
	return c
}

// openGC starts the background cycles. They end as soon as the node begins to close.
func (n *Node) openGC() error {
	c := n.cfg.GC.WithDefaults()
	if c.CompactionDelay < 0 {
		return errors.New("the compaction delay is negative")
	}
	trash := n.logs.Trash()
	n.retention = retention.New(n.member, n.logs, trash, n.logs.WatchGrowth())
	cleaner := keycompact.New(keycompact.Config{
		Meta: n.member, Logs: n.logs, Grown: n.logs.WatchGrowth(), Router: n.router, Interval: max(c.Interval, 0), MemoryBytes: n.plan.Cleaner, Disk: n.reserve, Alone: n.cfg.Stateless,
		BytesPerSec: max(c.CompactionBytesPerSec, 0), Scratch: n.cfg.scratchSpace, TopicSettings: n.logs.Topics().Settings, Logger: n.cfg.Logger,
	})
	var store collect.Store = n.store.Background()
	if !n.cfg.ReadOnly {
		store = n.reserve.FailFast()
	}
	n.gc = gc.New(gc.Config{
		Retention: n.expire, Rows: n.logs.Rows, Cleaner: cleaner, Restores: trash, Gaps: trash.Gaps(), ClockSkew: n.member.ClockSkew, Unsaved: n.saver.Err,
		Store: store, Space: n.reserve, Meta: n.member, Interval: c.Interval, DeletesPerSec: max(c.DeletesPerSec, 0), Logger: n.cfg.Logger,
		Compaction: compaction.Config{
			Delay: c.CompactionDelay, StrictDelay: n.cfg.GC.CompactionDelay != 0,
			BytesPerSec: max(c.CompactionBytesPerSec, 0), Scratch: n.cfg.scratchSpace, Cached: n.logs.CachedSlice,
		},
	})
	n.gcOpen.Store(true)
	n.closers = append(n.closers, n.collector.close)
	if n.cfg.ReadOnly { // it only reports on the writer's collection
		return nil
	}
	if err := n.register(append(n.gc.Collectors(), cleaner.Collectors()...)...); err != nil || c.Interval < 0 {
		return err
	}
	var running sync.WaitGroup
	for _, job := range n.gc.Jobs() {
		running.Go(n.cfg.Jobs.Add(n.draining, job))
	}
	n.closers = append(n.closers, func(context.Context) error {
		running.Wait()
		return nil
	})
	return nil
}

func (n *Node) retentionPaused() (count uint64) {
	var logs iter.Seq[*fsm.Log]
	n.member.View(func(s *fsm.State) { logs = n.collector.paused.Logs(s) })
	for range logs {
		count++
	}
	return count
}

// scratchSpace lets a compaction use half of what the data directory's disk can spare, so
// that it never makes the node refuse appends.
func (c *Config) scratchSpace() (dir string, bytes int64) {
	if c.DataDir == "" {
		return "", 0
	}
	freeSpace := c.FreeSpace
	if freeSpace == nil {
		freeSpace = localdisk.Free
	}
	free, err := freeSpace(c.DataDir)
	if err != nil {
		c.Logger.Debug("compaction uses no scratch file", "err", err)
		return "", 0
	}
	return c.DataDir, (int64(min(free, math.MaxInt64)) - c.minFree()) / 2
}

// checkpoint makes sure that the bucket has the metadata.
func (n *Node) checkpoint(ctx context.Context) error {
	if err := n.writable(); err != nil {
		return err
	}
	return n.saver.SaveNow(ctx)
}
