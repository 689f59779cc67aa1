package restore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/offline"
)

// progressEvery is how often Config.Progress is called.
const progressEvery = 100 * time.Millisecond

// copying is one attempt to copy the entries.
type copying struct {
	*restore
	writers []*importing.Writer // by partition

	lsns, bytes atomic.Uint64 // see Progress
	losing      sync.Mutex    // guards the report
}

// copyEntries brings each log from its tail to its end in the backup. Errors: *api.FencedError if another restore has opened one.
func (r *restore) copyEntries(ctx context.Context) error {
	sender := importing.NewSender(r.imports, importing.BytesDefault)
	defer sender.Close()
	c := &copying{restore: r, writers: make([]*importing.Writer, len(r.logs))}
	defer func() { r.report.Bytes += c.bytes.Load() }()
	defer c.reportProgress()()
	reads := make([]offline.Read, len(r.logs))
	err := r.eachPartition(ctx, func(opening context.Context, p int) error {
		w, err := sender.Open(opening, r.targets[p].ID())
		if err != nil {
			return fmt.Errorf("open %s: %w", r.targetName(p), err)
		}
		l := r.logs[p]
		if w.Next() > l.End {
			return fmt.Errorf("%w: %s reaches LSN %d, but ends at LSN %d in the backup", api.ErrExists, r.targetName(p), w.Next(), l.End)
		}
		w.Skip(l.Start())
		c.writers[p] = w
		c.lsns.Add(uint64(w.Next() - l.Start()))
		reads[p] = l.Read(w.Next(), func(part offline.LogPart) error { return c.take(ctx, p, part) })
		return nil
	})
	if err != nil {
		return err
	}
	if err := r.run.Read(ctx, reads...); err != nil {
		return err
	}
	// All last batches are sent before the first wait, so that they share fragments.
	for _, finish := range []func(*importing.Writer, context.Context) error{(*importing.Writer).Push, (*importing.Writer).Flush} {
		for p, w := range c.writers {
			if err := finish(w, ctx); err != nil {
				return c.inPartition(p, err)
			}
		}
	}
	return nil
}

// take passes a part of a partition on to its writer.
func (c *copying) take(ctx context.Context, p int, part offline.LogPart) error {
	w := c.writers[p]
	c.lsns.Add(uint64(part.To - part.From))
	if part.Lost != nil {
		c.losing.Lock()
		defer c.losing.Unlock()
		if err := c.lose(p, part.Lost); err != nil {
			return err
		}
	}
	if part.Batch.Len() == 0 {
		w.Skip(part.To)
		return nil
	}
	c.bytes.Add(uint64(part.Batch.Len()))
	return c.inPartition(p, w.AppendBefore(ctx, part.Batch, part.To))
}

func (c *copying) inPartition(p int, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("write %s: %w", c.targetName(p), err)
}

// reportProgress calls Config.Progress until stop is called.
func (c *copying) reportProgress() (stop func()) {
	if c.Progress == nil {
		return func() {}
	}
	var total uint64
	for _, l := range c.logs {
		total += uint64(l.End - l.Start())
	}
	stopped := make(chan struct{})
	var reporting sync.WaitGroup
	reporting.Go(func() {
		ticker := time.NewTicker(progressEvery)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				c.Progress(Progress{LSNs: c.lsns.Load(), Of: total, Bytes: c.bytes.Load()})
			case <-stopped:
				return
			}
		}
	})
	return func() {
		close(stopped)
		reporting.Wait()
	}
}
