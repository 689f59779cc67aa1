package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
)

func embeddedRow(ctx context.Context, t *trial) error {
	c, err := t.embedWPD(ctx)
	if err != nil {
		return err
	}
	w, err := newLog(ctx, c, "bench")
	if err != nil {
		return err
	}
	file, err := t.plainFile()
	if err != nil {
		return err
	}
	r, err := t.alternate(ctx, oneAtATime(w.append), oneAtATime(file))
	if err != nil {
		return err
	}
	goal{"embedded, one at a time, p50 ÷ raw fdatasync", 3, 1.5}.compare(sample.p50, "ms", r[0], "file", r[1])
	return nil
}

// startLog starts n daemons with one log.
func (t *trial) startLog(ctx context.Context, n int) (writer, error) {
	c, err := t.startWPD(ctx, n)
	if err != nil {
		return writer{}, err
	}
	return newLog(ctx, c, "bench")
}

// startBoth starts n servers of each system.
func (t *trial) startBoth(ctx context.Context, n int) (writer, *stream, error) {
	w, err := t.startLog(ctx, n)
	if err != nil {
		return w, nil, err
	}
	s, err := t.startNATS(ctx, n)
	return w, s, err
}

func latencyRow(ctx context.Context, t *trial, n int) error {
	w, s, err := t.startBoth(ctx, n)
	if err != nil {
		return err
	}
	r, err := t.alternate(ctx, oneAtATime(w.append), oneAtATime(s.append))
	if err != nil {
		return err
	}
	if n == 1 {
		goal{"one daemon, one at a time, p50 ÷ NATS", 1, 0.77}.compare(sample.p50, "ms", r[0], "NATS", r[1])
		return nil
	}
	goal{"three daemons, one at a time, p50 ÷ NATS", 1.5, 0.5}.compare(sample.p50, "ms", r[0], "NATS", r[1])
	goal{"three daemons, one at a time, p99 ÷ NATS", 1.5, 0.7}.compare(sample.p99, "ms", r[0], "NATS", r[1])
	goal{"three daemons, one at a time, p99 ÷ p50", 5, 3}.print(median(sample.spread, r[0]), fmt.Sprintf("NATS %.2f", median(sample.spread, r[1])))
	return nil
}

func pipelinedRow(ctx context.Context, t *trial, n int) error {
	w, s, err := t.startBoth(ctx, n)
	if err != nil {
		return err
	}
	// wpd's round includes its last upload, which would otherwise slow the round of NATS.
	uploaded := func(ctx context.Context, length time.Duration) (sample, error) {
		began := time.Now()
		s, err := pipelined(w.start)(ctx, length)
		if err != nil {
			return s, err
		}
		lsn, err := w.Append(ctx, payload)
		if err == nil {
			err = w.log.WaitUploaded(ctx, lsn)
		}
		s.took = time.Since(began)
		return s, err
	}
	ours, theirs, best, err := t.againstBest(ctx, uploaded, s.publishers(n))
	if err != nil {
		return err
	}
	g := goal{"three daemons, pipelined, MB/s ÷ NATS with " + best, 1, 2}
	if n == 1 {
		g = goal{"one daemon, pipelined, MB/s ÷ NATS with " + best, 1, 1.3}
	}
	g.compare(sample.megabytes, "MB/s", ours, "NATS", theirs)
	var peaks []float64
	for _, d := range t.daemons {
		peak, err := d.peakMiB()
		if err != nil {
			return err
		}
		peaks = append(peaks, peak)
	}
	goal{"RSS of a node at full speed, MiB", 700, 500}.print(slices.Max(peaks), fmt.Sprintf("peaks %.0f", peaks))
	return nil
}

func writersRow(ctx context.Context, t *trial) error {
	first, s, err := t.startBoth(ctx, 3)
	if err != nil {
		return err
	}
	var ours, theirs []appender
	for range 64 {
		w, err := newWriter(ctx, first.log)
		if err != nil {
			return err
		}
		ours, theirs = append(ours, w.append), append(theirs, s.append)
	}
	r, err := t.alternate(ctx, oneAtATime(ours...), oneAtATime(theirs...))
	if err != nil {
		return err
	}
	goal{"64 writers, three daemons, appends/s ÷ NATS", 1.7, 3}.compare(sample.perSecond, "appends/s", r[0], "NATS", r[1])
	return nil
}

// putCounts returns each daemon's creates so far.
func (t *trial) putCounts() (counts []float64, err error) {
	for _, d := range t.daemons {
		answer, err := d.ask(askPuts)
		if err != nil {
			return nil, err
		}
		n, err := strconv.ParseFloat(answer, 64)
		if err != nil {
			return nil, err
		}
		counts = append(counts, n)
	}
	return counts, nil
}

func putsRow(ctx context.Context, t *trial) error {
	const logs, pause = 100, time.Second / 200
	c, err := t.startWPD(ctx, 3)
	if err != nil {
		return err
	}
	writers := make([]writer, logs)
	var creating errgroup.Group
	creating.SetLimit(16)
	for i := range writers {
		creating.Go(func() (err error) {
			writers[i], err = newLog(ctx, c, fmt.Sprint("bench-", i))
			return err
		})
	}
	if err := creating.Wait(); err != nil {
		return err
	}
	paced := func(length time.Duration) error {
		var g errgroup.Group
		start := time.Now()
		for i := range int(length / pause) {
			if retry.Sleep(ctx, time.Until(start.Add(time.Duration(i)*pause))) != nil {
				break
			}
			g.Go(func() error { return writers[i%logs].append(ctx) })
		}
		return cmp.Or(g.Wait(), ctx.Err())
	}
	if err := paced(2 * time.Second); err != nil { // new logs may still move
		return err
	}
	before, err := t.putCounts()
	if err != nil {
		return err
	}
	began := time.Now()
	if err := t.profiled(func() error { return paced(max(10*time.Second, time.Duration(t.rounds)*t.round)) }); err != nil {
		return err
	}
	rates, err := t.putCounts()
	if err != nil {
		return err
	}
	for i := range rates {
		rates[i] = (rates[i] - before[i]) / time.Since(began).Seconds()
	}
	goal{"PUTs a second and node, 200 appends/s over 100 logs", 2, 1.1}.print(slices.Max(rates), fmt.Sprintf("nodes %.2f", rates))
	return nil
}

func followerRow(ctx context.Context, t *trial) error {
	w, err := t.startLog(ctx, 3)
	if err != nil {
		return err
	}
	other, err := t.dialWPD(ctx)
	if err != nil {
		return err
	}
	log, err := other.Log(ctx, w.log.Name())
	if err != nil {
		return err
	}
	last, err := w.Append(ctx, payload)
	if err != nil {
		return err
	}
	reader, err := log.Reader(ctx, wpd.From(last+1), wpd.Follow())
	if err != nil {
		return err
	}
	t.atEnd(reader.Close)
	r, err := t.alternate(ctx, func(ctx context.Context, length time.Duration) (s sample, err error) {
		for start := time.Now(); len(s.latencies) == 0 || time.Since(start) < length; {
			var acked, read time.Time
			g, ctx := errgroup.WithContext(ctx)
			g.Go(func() error {
				e, err := reader.Next(ctx)
				read = time.Now()
				if last++; err == nil && (e.LSN != last || !bytes.Equal(e.Data, payload)) {
					return fmt.Errorf("the reader got entry %d, which is not entry %d as it was appended", e.LSN, last)
				}
				return err
			})
			g.Go(func() error {
				err := w.append(ctx)
				acked = time.Now()
				return err
			})
			if err := g.Wait(); err != nil {
				return s, err
			}
			s.latencies = append(s.latencies, read.Sub(acked))
		}
		return s, nil
	})
	if err != nil {
		return err
	}
	goal{"follower's delay beyond the append's, p50, ms", 3, 0.5}.print(median(sample.p50, r[0]), fmt.Sprintf("p99 %.2f ms", median(sample.p99, r[0])))
	return nil
}

func failoverRow(ctx context.Context, t *trial) error {
	w, err := t.startLog(ctx, 3)
	if err != nil {
		return err
	}
	if _, err := oneAtATime(w.append)(ctx, t.round); err != nil {
		return err
	}
	info, err := w.log.KnownInfo(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(t.daemons, func(d *process) bool { return d.name == info.Writer })
	if i < 0 {
		return fmt.Errorf("the log's writer is %q, which is none of the daemons", info.Writer)
	}
	last, err := w.Append(ctx, payload)
	if err != nil {
		return err
	}
	began := time.Now()
	t.daemons[i].kill()
	ack, err := w.AppendBatch(ctx, entries)
	if err != nil {
		return err
	}
	pause := time.Since(began)
	if ack.From != last+1 {
		return fmt.Errorf("entry %d was acknowledged before the kill, and the next one has LSN %d", last, ack.From)
	}
	goal{"pause after kill -9 of the writer, s beyond the lease", 3, 1}.print((pause - node.LeaseTTLDefault).Seconds(),
		fmt.Sprintf("%.2f s in one try, then durability %s", pause.Seconds(), ack.Durability))
	return nil
}
