package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// read is the benchmark of reads from the start.
func (b *bench) read(ctx context.Context) (*benchResult, error) {
	l, err := b.fill(ctx)
	if err != nil {
		return nil, err
	}
	if b.at.shared() {
		if b.own, err = b.checkCPU(); err != nil {
			return nil, err
		}
	}
	r := newBenchResult(b.cfg)
	checksumRates := rawRates{}
	var failed error
	for i := -1; i < b.cfg.rounds; i++ { // -1 is the warm-up
		b.p.Say("round %d of %d: wpd", max(i, 0)+1, b.cfg.rounds)
		if err := b.reopen(ctx); err != nil {
			return nil, err
		}
		p, err := b.measured(ctx, i, b.cfg.rounds, func(ctx context.Context) (*part, error) { return b.readOnce(ctx, l) })
		if err != nil {
			if errs.Has[*exit.Error](err) {
				failed = errors.Join(failed, err)
				break
			}
			return nil, err
		}
		if i < 0 { // now it is known how much there is
			if err := b.findFastest(ctx, r, func(ctx context.Context) (*rawPart, error) { return b.at.rawReads(ctx, p.bytes, 0) }); err != nil {
				return nil, err
			}
		}
		b.p.Say("round %d of %d: the store itself", max(i, 0)+1, b.cfg.rounds)
		raw, err := b.at.rawReads(ctx, p.bytes, b.smallFor(p.took))
		if err != nil {
			return nil, err
		}
		if i < 0 {
			continue
		}
		r.add(p, raw)
		if e, ok := b.at.(*embedded); ok && b.cfg.rawFastest {
			b.p.Say("round %d of %d: the checksum loop", i+1, b.cfg.rounds)
			if err := e.raw.measureChecksumLoop(ctx, checksumRates); err != nil {
				return nil, err
			}
		}
	}
	if failed == nil {
		r.finish(b.times)
		if best := median(checksumRates[checksumRates.fastest()]); best > 0 {
			r.ChecksumMBPerS, r.ChecksumRatio = output.Round(best), output.Round(r.MBPerS/best)
		}
		r.addPrices(b.bucket, b.cfg.prices)
	}
	b.verified(r, failed)
	return r, ctx.Err()
}

// fill makes the logs to be read, or takes one that is there; then there is no
// load to compare with.
func (b *bench) fill(ctx context.Context) (*load, error) {
	if b.cfg.reuse != "" {
		log, err := b.at.client().Log(ctx, b.cfg.reuse)
		if err != nil {
			return nil, fmt.Errorf("log %s: %w", b.cfg.reuse, err)
		}
		b.logs = []*wpd.Log{log}
		return nil, nil
	}
	if err := b.createLogs(ctx); err != nil {
		return nil, err
	}
	l, err := b.newLoad(ctx)
	if err != nil {
		return nil, err
	}
	b.p.Say("filling the log")
	var q quota
	for _, round := range b.cfg.quotas() {
		q.entries += round.entries
	}
	if _, err := l.run(ctx, q); err != nil {
		return nil, err
	}
	for _, s := range l.streams {
		if err := s.writer.Close(); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// readOnce reads all logs, one after the other.
func (b *bench) readOnce(ctx context.Context, l *load) (*part, error) {
	p := &part{latency: NewLatencies()}
	start := time.Now()
	for i, log := range b.logs {
		c := newChecker(uint32(i))
		c.any = l == nil
		if err := readAll(ctx, log, c, func(at, took int64) {
			Record(p.latency, took)
			b.times.add(latency{at, took})
		}); err != nil {
			return nil, err
		}
		p.entries += c.entries
		p.bytes += c.bytes
		if l == nil {
			continue
		}
		if err := c.compare(l.streams[i : i+1]); err != nil {
			return nil, exit.WithCode(exit.DataLoss, err)
		}
	}
	p.took = time.Since(start)
	return p, nil
}

// checkCPU is the processor time that this program itself spends on one entry.
func (b *bench) checkCPU() (time.Duration, error) {
	made, s, c := newPayloads(int(b.cfg.size), b.cfg.seed, 0), &stream{}, newChecker(0)
	const n = 256
	entries := make([][]byte, n)
	var cpu time.Duration
	rounds := 0
	for start := time.Now(); time.Since(start) < 50*time.Millisecond; rounds++ {
		for i := range entries {
			entries[i] = append(entries[i][:0], made.next(s, 0)...)
		}
		// A thread's clock counts in steps; so does this, but it is cheap.
		at := time.Now()
		for i, e := range entries {
			if _, err := c.check(uint64(rounds*n+i+1), e); err != nil {
				return 0, err
			}
		}
		cpu += time.Since(at)
	}
	return cpu / time.Duration(rounds*n), nil
}
