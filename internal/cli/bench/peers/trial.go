package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"time"
)

// trial is the run of one row, with fresh directories and servers.
type trial struct {
	options // dir and bucketDir are the trial's own
	name    string
	daemons []*process
	closers []func() error
}

func runRow(ctx context.Context, o options, r row) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute+10*time.Duration(o.rounds)*o.round)
	defer cancel()
	t := &trial{options: o, name: r.name}
	defer func() {
		for _, closer := range slices.Backward(t.closers) {
			err = errors.Join(err, closer())
		}
	}()
	for _, dir := range []*string{&t.dir, &t.bucketDir} {
		if *dir, err = filepath.Abs(*dir); err != nil {
			return err
		}
		if *dir, err = os.MkdirTemp(*dir, "wpd-peers-"); err != nil {
			return err
		}
		t.atEnd(func() error { return os.RemoveAll(*dir) })
	}
	return r.run(ctx, t)
}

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

// alternate runs the loads in turns, after one round each that does not count. It returns the rounds of each.
func (t *trial) alternate(ctx context.Context, loads ...load) ([][]sample, error) {
	for _, l := range loads {
		if _, err := l(ctx, t.round); err != nil {
			return nil, err
		}
	}
	all := make([][]sample, len(loads))
	return all, t.profiled(func() error {
		for round := range t.rounds {
			for k := range loads {
				i := (k + round) % len(loads) // none always follows the same other
				s, err := loads[i](ctx, t.round)
				if err != nil {
					return err
				}
				all[i] = append(all[i], s)
			}
		}
		return nil
	})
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
