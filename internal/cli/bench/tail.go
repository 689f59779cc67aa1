package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// tail is the benchmark of a follower. A part's latencies are from end to end;
// those of the appends are kept beside.
func (b *bench) tail(ctx context.Context) (*benchResult, error) {
	checks := newChecker(0)
	var appended *hdrhistogram.Histogram
	run := func(ctx context.Context, l *load, q quota) (*part, error) {
		p, seen, err := followLoad(ctx, b.logs[0], l, q, checks)
		if err != nil {
			return nil, err
		}
		appended, p.latency = p.latency, seen
		return p, nil
	}
	return b.rounds(ctx, run, func(r *benchResult) { r.addAppends(appended) })
}

// followLoad runs a load on a log, follows the log meanwhile, and returns how
// long each entry took from when it was due until the follower had it. checks
// has seen the log so far.
func followLoad(ctx context.Context, log *wpd.Log, l *load, q quota, checks *checker) (*part, *hdrhistogram.Histogram, error) {
	r, err := log.Reader(ctx, wpd.From(wpd.LSN(checks.next)), wpd.Follow())
	if err != nil {
		return nil, nil, err
	}
	defer r.Close() //nolint:errcheck // nothing was written
	f := follower{reader: r, checks: checks, seen: NewLatencies(), times: l.seen}
	f.want.Store(-1)
	following, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- f.run(following) }()
	p, err := l.run(ctx, q)
	if err != nil {
		stop()
		return nil, nil, errors.Join(err, <-ended)
	}
	f.want.Store(p.entries)
	if f.got.Load() >= p.entries {
		stop()
	}
	select {
	case err = <-ended:
	case <-time.After(followWait):
		stop()
		err = errors.Join(<-ended, exit.WithCode(exit.DataLoss, fmt.Errorf("follow log %s: %d of %d acknowledged entries seen after %v",
			log.Name(), f.got.Load(), p.entries, followWait)))
	}
	return p, f.seen, err
}

// followWait is how long the follower may need for what is acknowledged.
const followWait = 30 * time.Second

// follower reads what a load appends.
type follower struct {
	reader *wpd.Reader
	checks *checker
	seen   *hdrhistogram.Histogram
	times  *timeline
	got    atomic.Int64 // entries
	want   atomic.Int64 // how many there are; -1 until that is known
}

// run follows until it got all that is wanted, or ctx ends.
func (f *follower) run(ctx context.Context) error {
	for f.got.Load() != f.want.Load() {
		entries, err := f.reader.NextBatch(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("follow: %w", err)
		}
		now := SinceStart()
		for _, e := range entries {
			p, err := f.checks.check(uint64(e.LSN), e.Data)
			if err != nil {
				return exit.WithCode(exit.DataLoss, fmt.Errorf("follow: %w", err))
			}
			Record(f.seen, now-p.due)
			f.times.add(latency{p.due, now - p.due})
		}
		f.got.Add(int64(len(entries)))
	}
	return nil
}

// MeasureTail appends 1 KiB entries to an empty log at a fixed rate and follows
// the log. It returns how long entries took to be acknowledged, and to reach the
// follower. It warms up for a fifth of d first.
func MeasureTail(ctx context.Context, log *wpd.Log, rate float64, d time.Duration) (appends, tails *hdrhistogram.Histogram, err error) {
	c := &benchConfig{size: 1024, logs: 1, producers: 1, rate: rate, seed: 1}
	l, err := newLoad(ctx, c, func(ctx context.Context, _ int) (*wpd.Writer, error) { return log.Writer(ctx) })
	if err != nil {
		return nil, nil, err
	}
	checks := newChecker(0)
	if _, _, err := followLoad(ctx, log, l, quota{duration: d / 5}, checks); err != nil {
		return nil, nil, err
	}
	p, tails, err := followLoad(ctx, log, l, quota{duration: d}, checks)
	if err != nil {
		return nil, nil, err
	}
	return p.latency, tails, nil
}
