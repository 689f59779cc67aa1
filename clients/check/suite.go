//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/cli/devcluster"
)

// workersPerDriver is how many processes of each driver share the cases that do not run alone.
// A process for each case would cost more than the cases do.
const workersPerDriver = 2

// suite is one run of the cases.
type suite struct {
	ctx     context.Context
	binary  string
	cluster *devcluster.Cluster // for all cases that harm no node
	guarded *guardedNode        // for those of them that need tokens

	trials   atomic.Int64 // begun so far
	failures atomic.Int64

	// manyLogs and longLog create what the trials of one case share, on the first call.
	manyLogs func() error
	longLog  func() error
}

func runCases(ctx context.Context, binary string, chosen []testCase, commands []string) (err error) {
	s := &suite{ctx: ctx, binary: binary}
	s.manyLogs = sync.OnceValue(s.createManyLogs)
	s.longLog = sync.OnceValue(s.createLongLog)
	if s.cluster, err = s.startCluster(3); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.cluster.Close()) }()
	if s.guarded, err = s.startSharedGuardedNode(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.guarded.stop()) }()

	var workers sync.WaitGroup
	for _, command := range commands {
		shared := make(chan testCase, len(chosen))
		for _, c := range chosen {
			if why, ok := notForGo[c.name]; ok && command == goCommand {
				fmt.Printf("     -   %s  [%s]: %s\n", c.name, command, why)
				continue
			}
			if !c.alone {
				shared <- c
				continue
			}
			own := make(chan testCase, 1)
			own <- c
			close(own)
			workers.Go(func() { s.work(command, own) })
		}
		close(shared)
		for range workersPerDriver {
			workers.Go(func() { s.work(command, shared) })
		}
	}
	workers.Wait()

	if failures := s.failures.Load(); failures > 0 {
		return fmt.Errorf("%d failures in %d runs of cases", failures, s.trials.Load())
	}
	fmt.Printf("passed: %d cases with each of %d drivers\n", len(chosen), len(commands))
	return nil
}

func (s *suite) startCluster(nodes int) (*devcluster.Cluster, error) {
	cluster, err := devcluster.Start(s.ctx, "", nodes, func(x *devcluster.Node) {
		x.Exe = s.binary
		x.Args = append(x.Args, "--http-api")
	})
	if err != nil {
		return nil, err
	}
	if _, err := cluster.Settled(s.ctx); err != nil {
		return nil, errors.Join(cluster.Blame(err), cluster.Close())
	}
	return cluster, nil
}

// work runs cases one after another in one process of a driver. After a failure it starts a new process.
func (s *suite) work(command string, queue <-chan testCase) {
	var d *driver
	for c := range queue {
		if s.ctx.Err() != nil {
			break
		}
		if d == nil {
			var err error
			if d, err = startDriver(command); err != nil {
				s.fail(command, c.name, err)
				return
			}
		}
		began := time.Now()
		if err := s.runTrial(d, c); err != nil {
			d.kill()
			s.fail(command, c.name, d.blame(err))
			d = nil
			continue
		}
		fmt.Printf("%5.1f s  %s  [%s]\n", time.Since(began).Seconds(), c.name, command)
	}
	if d == nil {
		return
	}
	if err := d.finish(s.ctx); err != nil {
		s.fail(command, "the end of the input", d.blame(err))
	}
}

func (s *suite) fail(command, what string, err error) {
	s.failures.Add(1)
	if s.ctx.Err() == nil {
		fmt.Printf("FAILED   %s  [%s]\n    %s\n", what, command, strings.ReplaceAll(strings.TrimSpace(err.Error()), "\n", "\n    "))
	}
}
