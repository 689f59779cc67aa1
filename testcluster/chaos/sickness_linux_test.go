package chaos

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

const (
	// slowBucket is how long each request of a node with a slow bucket waits.
	slowBucket = 2 * time.Second
	// slowCloud takes its place with -cloud. A witness's check then takes up to a second on busy cores, and a suspect gets
	// three times as long.
	slowCloud = 3 * time.Second
	// A starved node is paused for starvedPause, and then runs for starvedRun.
	starvedPause = 2 * time.Second
	starvedRun   = 300 * time.Millisecond
)

// A sickness is a lasting fault of one node that does not end its process. heal ends the
// fault, and returns how often it took effect.
type sickness func(i int) (heal func() (hits int))

// silence is a sickness: the node's process is stopped.
func (cl *cluster) silence(i int) func() int {
	cl.pause(i)
	return func() int {
		cl.resume(i) // it checks that the process is still stopped
		return 1
	}
}

// starve is a sickness: the node runs only for moments. It counts as paused all the time.
func (cl *cluster) starve(i int) func() int {
	cl.pause(i)
	x := cl.nodes[i]
	process := x.life.cmd.Process
	ctx, cancel := context.WithCancel(cl.t.Context())
	var starving sync.WaitGroup
	starving.Go(func() {
		for retry.Sleep(ctx, starvedPause) == nil {
			// These fail only if the process has ended, which the test notices by itself.
			_ = process.Signal(syscall.SIGCONT)
			time.Sleep(starvedRun)
			_ = process.Signal(syscall.SIGSTOP)
		}
	})
	return func() int {
		cancel()
		starving.Wait()
		require.NoError(cl.t, process.Signal(syscall.SIGCONT))
		x.paused = false
		return 1 // pause saw it stopped
	}
}

// cut is a sickness: the node's requests to the bucket get no answer.
func (s *chaosStore) cut(i int) func() int { return s.failWay(i, tamper.Fault{Do: tamper.Hang}) }

// slow is a sickness: the node's requests to the bucket take longer.
func (s *chaosStore) slow(i int) func() int {
	delay := slowBucket
	if *cloudFlag {
		delay = slowCloud
	}
	return s.failWay(i, tamper.Fault{Do: tamper.Late, Delay: delay})
}

func (s *chaosStore) failWay(i int, f tamper.Fault) func() int {
	rule := s.ways[i].Add(f)
	return func() int {
		rule.Remove()
		rule.Release()
		return rule.Count().Hits
	}
}
