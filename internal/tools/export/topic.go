package export

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

const (
	// writersMax bounds memory: only the partitions that are being written have an encoder and a reader.
	writersMax = 4
	// surveysMax is how many partitions are compared with their files at once.
	surveysMax = 8
)

// TopicSource is the topic to export.
type TopicSource interface {
	// Partitions returns how many partitions the topic has now.
	Partitions(ctx context.Context) (int, error)
	// Partition returns the log of a partition, and its Config.From. It may be called concurrently.
	Partition(ctx context.Context, partition int) (Source, wpd.LSN, error)
}

// TopicExporter writes all partitions of a topic to a destination, each with an Exporter. It is not
// safe for concurrent use, but several may write to one destination.
type TopicExporter struct {
	warner
	cfg       Config
	source    TopicSource
	manifest  *manifest // nil until the destination has one
	parts     []partition
	encoders  chan *encoder // the idle ones
	complete  bool          // a pass has ended without an error
	filtering sync.Mutex

	mu       sync.Mutex // guards progress, and is held during the callbacks of cfg
	progress Progress
}

type partition struct {
	*Exporter       // nil until its log is found
	bounds    Range // of this pass
}

// NewTopic returns a TopicExporter that has not touched the topic or the destination. c.Identity
// has the topic's name and id. The source stands for c.Source and c.From.
func NewTopic(c Config, source TopicSource) *TopicExporter {
	c = c.withDefaults()
	return &TopicExporter{warner: newWarner(c.Warn), cfg: c, source: source}
}

// Follow is like Exporter.Follow. It also finds the partitions that are added.
func (t *TopicExporter) Follow(ctx context.Context, interval time.Duration) error {
	return follow(ctx, interval, t.Pass, t.cfg.Warn, func() bool { return t.Report().Started() })
}

// Pass is like Exporter.Pass. It checks all partitions before it writes a file, so that a recovery
// which shows in one of them adds no records of the new history to the others.
func (t *TopicExporter) Pass(ctx context.Context) error {
	for {
		if err := t.passOnce(ctx); err != nil {
			return err
		}
		if !slices.ContainsFunc(t.parts, func(p partition) bool { return p.cleanedPast(p.bounds) }) {
			return nil
		}
	}
}

func (t *TopicExporter) passOnce(ctx context.Context) error {
	for {
		if err := t.findBounds(ctx); err != nil {
			return err
		}
		err := t.settleColumns(ctx)
		if err == nil {
			break
		}
		if !errs.Has[*wpd.TrimmedError](err) && !errors.Is(err, errOvertaken) { // a trim or another run overtook the inference
			return err
		}
	}
	if t.manifest != nil {
		if err := t.survey(ctx); err != nil {
			return err
		}
		if err := t.write(ctx); err != nil {
			return err
		}
		sum, files := t.totals()
		t.warnOfValues(sum, files, topicLayout, t.manifest.Columns)
		t.warnOfFilter(t.cfg.Filter)
	}
	if !slices.ContainsFunc(t.parts, func(p partition) bool { return p.cfg.From <= p.bounds.To }) {
		t.once("from", errors.New("--from lies beyond the end of every partition; a number is an offset, not a time"))
	}
	t.complete = true
	return nil
}

// each calls f for the partitions. After an error it starts no further call.
func (t *TopicExporter) each(atOnce int, f func(number int, p *partition) error) error {
	var g errgroup.Group
	var failed atomic.Bool
	g.SetLimit(atOnce)
	for i := range t.parts {
		g.Go(func() error {
			if failed.Load() {
				return nil
			}
			if err := f(i, &t.parts[i]); err != nil {
				failed.Store(true)
				return fmt.Errorf("partition %d: %w", i, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (t *TopicExporter) findBounds(ctx context.Context) error {
	n, err := t.source.Partitions(ctx)
	if err != nil {
		return err
	}
	t.parts = append(t.parts, make([]partition, max(n-len(t.parts), 0))...)
	return t.each(surveysMax, func(number int, p *partition) (err error) {
		if p.Exporter == nil {
			if p.Exporter, err = t.open(ctx, number); err != nil {
				return err
			}
		}
		p.bounds, err = p.findBounds(ctx)
		return err
	})
}

func (t *TopicExporter) open(ctx context.Context, number int) (_ *Exporter, err error) {
	c := t.cfg
	if c.Source, c.From, err = t.source.Partition(ctx, number); err != nil {
		return nil, err
	}
	c.Warn = func(err error) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.cfg.Warn(fmt.Errorf("partition %d: %w", number, err))
	}
	var told Progress
	c.Progress = func(now Progress) {
		if now == told {
			return
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.progress.Entries += now.Entries - told.Entries
		t.progress.EntryBytes += now.EntryBytes - told.EntryBytes
		t.progress.Files += now.Files - told.Files
		t.progress.Left = t.progress.Left - told.Left + now.Left
		told = now
		t.cfg.Progress(t.progress)
	}
	x := New(c)
	x.dest.place, x.filtering = place{topic: true, partition: number}, &t.filtering
	return x, nil
}

// settleColumns sets t.manifest. While inference has no record to look at, it ends the pass instead.
func (t *TopicExporter) settleColumns(ctx context.Context) error {
	if t.manifest != nil {
		return nil
	}
	var logs []span
	for _, p := range t.parts {
		logs = append(logs, p.sampled(p.bounds))
	}
	m, err := t.parts[0].dest.settleManifest(ctx, t.cfg, logs)
	if err != nil {
		return err
	}
	if m == nil {
		return t.each(surveysMax, func(_ int, p *partition) error {
			p.endPass(p.bounds)
			return p.skipTrimmed(ctx, p.bounds)
		})
	}
	t.manifest, t.encoders = m, make(chan *encoder, writersMax)
	for range writersMax {
		t.encoders <- newEncoder(topicLayout, m.Columns)
	}
	return nil
}

func (t *TopicExporter) survey(ctx context.Context) error {
	if err := t.checkPartitions(ctx); err != nil {
		return err
	}
	return t.each(surveysMax, func(_ int, p *partition) error {
		p.dest.typed = len(t.manifest.Columns) > 0
		if err := p.untilCurrent(ctx, p.bounds, p.survey); err != nil {
			return err
		}
		p.plan(p.bounds)
		p.tellProgress()
		return nil
	})
}

// checkPartitions refuses a destination that has a partition which the topic lacks.
func (t *TopicExporter) checkPartitions(ctx context.Context) error {
	highest := 0
	for key, err := range t.cfg.To.List(ctx, partitionsPrefix, place{topic: true, partition: len(t.parts)}.ownKey(ownPrefix)) {
		if err != nil {
			return err
		}
		folder, _, _ := strings.Cut(strings.TrimPrefix(key, partitionsPrefix), "/")
		if number, err := strconv.Atoi(folder); err == nil {
			highest = max(highest, number)
		}
	}
	if highest < len(t.parts) {
		return nil
	}
	n, err := t.source.Partitions(ctx) // another run may have seen the topic grow
	if err == nil && highest >= n {
		return topicLayout.restored(fmt.Sprintf("it has partition %d, but the topic's last is %d", highest, n-1))
	}
	return err
}

func (t *TopicExporter) write(ctx context.Context) error {
	return t.each(writersMax, func(number int, p *partition) error {
		p.encoder = <-t.encoders
		p.encoder.partition = number
		err := p.untilCurrent(ctx, p.bounds, p.tryPass)
		t.encoders <- p.encoder
		p.encoder = nil
		if err == nil {
			p.endPass(p.bounds)
		}
		return err
	})
}
