package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/rpc/client"
)

const (
	logName          = "proof"
	entriesPerSecond = 50
	// Appends are measured for at least calmMin before each fault. A long run waits longer, so that a deployment has
	// at most faultsMax: each start leaves a chain, and the limits of requests must cover them all.
	calmMin   = time.Second
	faultsMax = 50
	// retryPause is the pause before a call is repeated that a fault has disturbed.
	retryPause = 100 * time.Millisecond
)

// load is a client that appends to a deployment.
type load struct {
	*devcluster.Steady
	client *wpd.Client
	admin  *client.Admin
	log    *wpd.Log
	config wpd.LogConfig
}

// fault is a thing that happens to a deployment under load.
type fault struct {
	name   string
	inject func(context.Context, *load) error
}

// underLoad appends to the nodes at addrs, and injects the faults in turns for half of the run's time. It then calls
// last, which may be nil, when all entries are acknowledged.
func (r *run) underLoad(ctx context.Context, deployment string, addrs []string, faults []fault, last *fault) (_ *devcluster.Steady, err error) {
	l, closeLoad, err := r.startLoad(ctx, deployment, addrs)
	if err != nil {
		return nil, err
	}
	defer closeLoad()
	faults = append(faults, fault{"garbage collection", collectGarbage})
	end := time.Now().Add(r.Duration / 2)
	for i := 0; i < len(faults) || time.Now().Before(end); i++ {
		f := faults[i%len(faults)]
		err := r.step(ctx, deployment+": "+f.name, func(ctx context.Context) error {
			if err := r.measureAppends(ctx, deployment+": append", l); err != nil {
				return err
			}
			return f.inject(ctx, l)
		})
		if err != nil {
			return nil, err
		}
		r.result.Faults[deployment][f.name]++
	}
	err = r.step(ctx, deployment+": wait for the last appends", func(context.Context) error { return l.Stop() })
	if err == nil && last != nil {
		err = r.step(ctx, deployment+": "+last.name, func(ctx context.Context) error { return last.inject(ctx, l) })
	}
	r.result.Acknowledged += l.Count()
	return l.Steady, err
}

// startLoad returns once an entry is acknowledged. The function that it returns gives up the appends in flight.
func (r *run) startLoad(ctx context.Context, deployment string, addrs []string) (_ *load, closeLoad func(), err error) {
	life, cancel := context.WithCancel(ctx)
	l := &load{}
	if deployment == deploymentStateless && len(r.journals) > 0 {
		l.config.Durability = wpd.DurabilityJournal
	}
	err = r.step(ctx, deployment+": first append", func(ctx context.Context) error {
		if err := persist(ctx, func() error { return l.connect(ctx, life, addrs) }); err != nil {
			return err
		}
		if l.Steady, err = devcluster.StartSteady(life, l.log, entriesPerSecond); err != nil {
			return err
		}
		return l.Flows(ctx)
	})
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return l, cancel, nil
}

// connect makes connections that last until life ends. They are closed under the Writer, which would otherwise wait
// for nodes that are gone.
func (l *load) connect(ctx, life context.Context, addrs []string) error {
	config := client.Config{Addrs: addrs, Logger: slog.New(slog.DiscardHandler)}
	service, err := client.Dial(ctx, config)
	if err != nil {
		return err
	}
	context.AfterFunc(life, func() { _ = service.Close() }) // the run has its verdict by then
	admin, err := client.DialAdmin(ctx, config)
	if err != nil {
		return err
	}
	context.AfterFunc(life, func() { _ = admin.Close() }) // likewise
	l.admin = admin
	l.client = wpd.NewClient(service)
	l.log, err = l.client.CreateOrOpen(ctx, logName, l.config)
	return err
}

// measureAppends leaves out the appends that the last fault has delayed.
func (r *run) measureAppends(ctx context.Context, figure string, l *load) error {
	if err := l.Flows(ctx); err != nil {
		return err
	}
	if err := l.awaitJournals(ctx); err != nil {
		return err
	}
	since := time.Now()
	if err := retry.Sleep(ctx, max(calmMin, r.Duration/2/faultsMax)); err != nil {
		return err
	}
	if err := l.Flows(ctx); err != nil {
		return err
	}
	r.times[figure] = append(r.times[figure], l.TimesSince(since)...)
	return nil
}

// measurePause waits for an append that begins now, and records the time since a fault.
func (r *run) measurePause(ctx context.Context, figure string, l *load, since time.Time) error {
	acknowledged, err := l.After(ctx, time.Now().Add(devcluster.SignalDelay))
	if err == nil {
		r.times[figure] = append(r.times[figure], acknowledged.Sub(since))
	}
	return err
}

func collectGarbage(ctx context.Context, l *load) error {
	return persist(ctx, func() error {
		_, err := l.client.RunGC(ctx)
		return err
	})
}

// persist repeats a call while its failure may pass.
func persist(ctx context.Context, call func() error) error {
	for {
		err := call()
		if !errors.Is(err, wpd.ErrUnavailable) && !errors.Is(err, wpd.ErrUncertain) {
			return err
		}
		if retry.Sleep(ctx, retryPause) != nil {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
