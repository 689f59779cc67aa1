package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// trial is the run of one row, with fresh directories and servers.
type trial struct {
	options // dir is the trial's own
	name    string
	daemons []*process
	closers []func() error
}

func runRow(ctx context.Context, o options, r row) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute+10*time.Duration(o.rounds+2)*o.round)
	defer cancel()
	t := &trial{options: o, name: r.name}
	defer func() {
		for _, closer := range slices.Backward(t.closers) {
			err = errors.Join(err, closer())
		}
	}()
	parent, err := filepath.Abs(o.dir)
	if err != nil {
		return err
	}
	if t.dir, err = os.MkdirTemp(parent, "wpd-peers-"); err != nil {
		return err
	}
	t.atEnd(func() error { return os.RemoveAll(t.dir) })
	if err := os.Mkdir(t.bucketDir(), 0o700); err != nil {
		return err
	}
	return r.run(ctx, t)
}

func (t *trial) bucketDir() string { return filepath.Join(t.dir, "bucket") }

func (t *trial) atEnd(f func() error) { t.closers = append(t.closers, f) }

// profiled runs f, and takes the CPU profiles meanwhile if they are wanted.
func (t *trial) profiled(f func() error) (err error) {
	if t.profile == "" {
		return f()
	}
	path := func(who string) string { return filepath.Join(t.profile, t.name+"-"+who+".prof") }
	for _, d := range t.daemons {
		if _, err := d.ask(askProfile + path(d.name)); err != nil {
			return err
		}
		defer func() {
			_, stopErr := d.ask(askStop)
			err = errors.Join(err, stopErr)
		}()
	}
	stop, err := startProfile(path("client"))
	if err != nil {
		return err
	}
	return errors.Join(f(), stop())
}

func startProfile(path string) (stop func() error, err error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		return f.Close()
	}, nil
}

// sample is what one system did in one round.
type sample struct {
	count     int
	took      time.Duration
	latencies []time.Duration
}

func (s sample) p50() float64       { return milliseconds(quantile(s.latencies, 0.5)) }
func (s sample) p99() float64       { return milliseconds(quantile(s.latencies, 0.99)) }
func (s sample) spread() float64    { return s.p99() / s.p50() }
func (s sample) perSecond() float64 { return float64(s.count) / s.took.Seconds() }
func (s sample) megabytes() float64 { return s.perSecond() * entryBytes / 1e6 }

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1e3 }

func quantile[T float64 | time.Duration](values []T, q float64) T {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)))]
}

// load runs one round.
type load func(ctx context.Context, length time.Duration) (sample, error)

// runRound first lets the disk write what the round before has left in the page cache.
func (t *trial) runRound(ctx context.Context, l load) (sample, error) {
	dir, err := os.Open(t.dir)
	if err != nil {
		return sample{}, err
	}
	if err := errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close()); err != nil {
		return sample{}, err
	}
	return l(ctx, t.round)
}

// alternate runs the loads in turns, after one round each that does not count. It returns the rounds of each.
func (t *trial) alternate(ctx context.Context, loads ...load) ([][]sample, error) {
	for _, l := range loads {
		if _, err := t.runRound(ctx, l); err != nil {
			return nil, err
		}
	}
	all := make([][]sample, len(loads))
	return all, t.profiled(func() error {
		for round := range t.rounds {
			for k := range loads {
				i := (k + round) % len(loads) // none always follows the same other
				s, err := t.runRound(ctx, loads[i])
				if err != nil {
					return err
				}
				all[i] = append(all[i], s)
			}
		}
		return nil
	})
}

// way is one of the ways in which NATS can do a row's work.
type way struct {
	name string
	load load
}

// againstBest gives each way one round. The fastest two then take turns with wpd, because one round may mislead.
// It returns the rounds of wpd and of the faster of those two, and that one's name.
func (t *trial) againstBest(ctx context.Context, wpd load, ways []way) (ours, theirs []sample, name string, _ error) {
	speeds := make(map[string]float64)
	for _, w := range ways {
		s, err := t.runRound(ctx, w.load)
		if err != nil {
			return nil, nil, "", fmt.Errorf("NATS with %s: %w", w.name, err)
		}
		speeds[w.name] = s.perSecond()
		fmt.Fprintf(os.Stderr, "NATS with %s: %.0f entries/s, %.1f MB/s\n", w.name, s.perSecond(), s.megabytes())
	}
	slices.SortFunc(ways, func(a, b way) int { return cmp.Compare(speeds[b.name], speeds[a.name]) })
	r, err := t.alternate(ctx, wpd, ways[0].load, ways[1].load)
	if err != nil {
		return nil, nil, "", err
	}
	if median(sample.perSecond, r[2]) > median(sample.perSecond, r[1]) {
		return r[0], r[2], ways[1].name, nil
	}
	return r[0], r[1], ways[0].name, nil
}

// goal is a line of the table. A result should be low if aim < must, and otherwise high.
type goal struct {
	title     string
	must, aim float64
}

func (g goal) print(result float64, medians string) {
	sign, within := "≤", func(limit float64) bool { return result <= limit }
	if g.aim > g.must {
		sign, within = "≥", func(limit float64) bool { return result >= limit }
	}
	meets := "**neither**"
	if within(g.aim) {
		meets = "aim"
	} else if within(g.must) {
		meets = "must"
	}
	fmt.Printf("| %s | %.2f | %s %g | %s %g | %s | %s |\n", g.title, result, sign, g.must, sign, g.aim, meets, medians)
}

// compare prints the median ratio of wpd's rounds to a peer's.
func (g goal) compare(figure func(sample) float64, unit string, ours []sample, peer string, theirs []sample) {
	var ratios []float64
	for i := range ours {
		ratios = append(ratios, figure(ours[i])/figure(theirs[i]))
	}
	g.print(quantile(ratios, 0.5), fmt.Sprintf("wpd %.2f, %s %.2f %s; ratios %.2f to %.2f",
		median(figure, ours), peer, median(figure, theirs), unit, slices.Min(ratios), slices.Max(ratios)))
}

func median(figure func(sample) float64, rounds []sample) float64 {
	var values []float64
	for _, s := range rounds {
		values = append(values, figure(s))
	}
	return quantile(values, 0.5)
}
