package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/node"
)

// The parts of the prefix that the stateless node's test uses.
const (
	partStateless = "stateless/"
	partBackup    = "backup/"
	partRestored  = "restored/"
)

const statelessAddrs = 2

// statelessTest has one instance at a time, or two while one replaces the other. They take turns at two addresses.
type statelessTest struct {
	*run
	addrs   []string
	starts  int
	current *process
}

// stateless tests a stateless node, and then its backup.
func (r *run) stateless(ctx context.Context, addrs []string) error {
	t := &statelessTest{run: r, addrs: addrs}
	if err := r.step(ctx, "stateless node: start", t.startNext); err != nil {
		return err
	}
	backup := fault{"backup", t.backUp}
	faults := []fault{{"kill", t.kill}, {"overlapping start", t.overlap}, backup}
	if devcluster.PauseSignal != nil {
		faults = append(faults, fault{"pause", t.pause})
	}
	load, err := r.underLoad(ctx, deploymentStateless, addrs, faults, &backup)
	if err != nil {
		return err
	}
	r.killAll()
	err = r.step(ctx, "stateless node: read every entry", func(ctx context.Context) error { return r.verify(ctx, partStateless, load) })
	if err != nil {
		return err
	}
	return r.step(ctx, "stateless node: recovery from the backup", func(ctx context.Context) error {
		return r.recoverAndVerify(ctx, r.url(partBackup), partRestored, load)
	})
}

// startNext starts an instance, and waits until it serves.
func (t *statelessTest) startNext(ctx context.Context) (err error) {
	t.current, err = t.start(ctx, nodeConfig{Bucket: t.url(partStateless), Model: t.model, Listen: t.addrs[t.starts%statelessAddrs], JournalBuckets: t.journalURLs})
	if err != nil {
		return err
	}
	t.starts++
	return await(ctx, t.current.ready)
}

func (t *statelessTest) kill(ctx context.Context, l *load) error {
	killed := time.Now()
	t.current.kill()
	if err := t.startNext(ctx); err != nil {
		return err
	}
	return t.measurePause(ctx, figureStatelessKill, l, killed)
}

// overlap starts an instance beside one that still appends.
func (t *statelessTest) overlap(ctx context.Context, _ *load) error {
	old := t.current
	if err := t.startNext(ctx); err != nil {
		return err
	}
	return awaitSuperseded(ctx, old)
}

// pause lets an instance wake up after its successor has acknowledged entries.
func (t *statelessTest) pause(ctx context.Context, l *load) error {
	old := t.current
	if err := old.child.Signal(devcluster.PauseSignal); err != nil {
		return err
	}
	if err := t.startNext(ctx); err != nil {
		return err
	}
	if err := l.Flows(ctx); err != nil {
		return err
	}
	if err := old.child.Signal(devcluster.ResumeSignal); err != nil {
		return err
	}
	return awaitSuperseded(ctx, old)
}

func awaitSuperseded(ctx context.Context, old *process) error {
	if err := await(ctx, old.ended); err != nil {
		return fmt.Errorf("wait for the replaced instance to end: %w", err)
	}
	return nil
}

func (t *statelessTest) backUp(ctx context.Context, l *load) error {
	return persist(ctx, func() error {
		_, err := node.Backup(ctx, l.admin, node.BackupConfig{From: t.url(partStateless), To: t.url(partBackup)})
		if errors.Is(err, node.ErrBackupNotOneMoment) { // an upload was slow
			return fmt.Errorf("%w: %w", wpd.ErrUnavailable, err)
		}
		return err
	})
}
