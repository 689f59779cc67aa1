package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// The keys of Result.Space and Result.Faults for sick nodes.
const (
	survivedSickness = "sick minorities beside which every log took appends in time"
	wrongVerdict     = "wrong-verdict"
)

// probationSpan is how long a verdict may outlast its fault, after many relapses.
const probationSpan = 10*time.Minute + recoveryTime

// bucketLog is the one of logs that never has journals, so that it needs its writer's bucket.
const bucketLog = "b"

// The times of sicknesses are those that matter with the default settings, multiplied by slowness.
const (
	// sickDelay is how long a slow request or a pause of a sick node takes.
	sickDelay = slowness * 2 * time.Second
	// starvedRun is how long a starved node runs between two pauses.
	starvedRun = slowness * 300 * time.Millisecond
)

// sickness draws a fault of node i that neither ends its process nor closes its ports.
func (d dice) sickness(i int) fault {
	switch d.IntN(5) {
	case 0:
		return pauseOf(i)
	case 1:
		return starved(i)
	case 2:
		return hungDisk(i)
	}
	return d.storeSickness(i)
}

// storeSickness draws a fault of the way from node i to the store.
func (d dice) storeSickness(i int) fault {
	if d.IntN(2) == 0 {
		return d.rules("slow-store", "", blobtest.Fault{Delay: sickDelay}, []int{i})
	}
	rule := d.disconnection()
	ways := between([]string{name(i)}, []string{testcluster.StoreHost})
	return links("cut-from-store", fmt.Sprintf("%v, %v", ways, rule.Cut), rule, ways)
}

// starved pauses a node again and again, each time for less than a lease.
func starved(i int) fault {
	pause := pauseOf(i)
	var stop context.CancelFunc
	hits := make(chan int, 1)
	return fault{
		kind: "starved", what: pause.what, parts: pause.parts,
		begin: func(w *world) {
			var ctx context.Context
			ctx, stop = context.WithCancel(w.Context())
			go func() {
				n := 0
				for ctx.Err() == nil {
					pause.begin(w)
					_ = retry.Sleep(ctx, sickDelay) // the loop notices the end
					n += pause.end(w)
					_ = retry.Sleep(ctx, starvedRun)
				}
				hits <- n
			}()
		},
		end: func(*world) int {
			stop()
			return <-hits
		},
	}
}

// hungDisk makes all writes of a node's metadata and journals wait until the fault ends.
func hungDisk(i int) fault {
	var disk hangingDisk
	return fault{
		kind: "hung-disk", what: name(i), parts: []string{"life of " + name(i)},
		begin: func(w *world) {
			disk.mended = make(chan struct{})
			w.hungDisks.Store(i, &disk)
		},
		end: func(w *world) int {
			w.hungDisks.Delete(i)
			close(disk.mended)
			return int(disk.hits.Load())
		},
	}
}

type hangingDisk struct {
	mended chan struct{}
	hits   atomic.Int32
}

// awaitDisk blocks while the disk of node i hangs.
func (w *world) awaitDisk(i int) {
	if v, hung := w.hungDisks.Load(i); hung {
		disk := v.(*hangingDisk)
		disk.hits.Add(1)
		<-disk.mended
	}
}

// wrongVerdict has the leader call a node sick, whatever its state. The node goes on writing
// until it learns of that.
func (d dice) wrongVerdict() fault {
	i := d.IntN(d.nodes)
	cause := oneOf(d.Rand, health.Causes...)
	var stop context.CancelFunc
	hits := make(chan int, 1)
	return fault{
		kind: wrongVerdict, what: fmt.Sprintf("%s, %v", name(i), cause), parts: []string{"verdict of " + name(i)},
		begin: func(w *world) {
			var ctx context.Context
			ctx, stop = context.WithCancel(w.Context())
			go func() {
				for !w.injectVerdict(ctx, name(i), cause) {
					if retry.Sleep(ctx, restartPause) != nil {
						hits <- 0
						return
					}
				}
				hits <- 1
			}()
		},
		end: func(*world) int {
			stop()
			return <-hits
		},
	}
}

// injectVerdict reports whether a leader has given the verdict to a node that had none.
func (w *world) injectVerdict(ctx context.Context, name string, cause health.Cause) bool {
	for _, k := range w.keepers {
		up := k.node.Node()
		if up == nil {
			continue
		}
		var identity string
		node.MemberOf(up).View(func(s *fsm.State) {
			for n := range s.Nodes() {
				if n.Name == name && !n.Removed {
					identity = n.Identity
				}
			}
		})
		if _, sick := cluster.Verdicts(node.MemberOf(up))[identity]; sick || identity == "" {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, time.Second) // a deposed leader may not know it
		err := cluster.InjectVerdict(limited, node.MemberOf(up), identity, cause)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

// surviveSickness checks liveness while a minority of the nodes is sick, and no other fault lasts:
// within progressSpan, every well node must append to every log faster than a sick node could.
// That leaves time for the checks that the cloud profile's frequent faults spoil.
func (w *world) surviveSickness(ctx context.Context, d dice) {
	if !w.awaitNoVerdicts(ctx) {
		return
	}
	nodes := d.Perm(d.nodes)
	minority := 1 + d.IntN((d.nodes-1)/2)
	if up := w.keepers[nodes[0]].node.Node(); up != nil {
		limited, cancel := context.WithTimeout(ctx, lease)
		_, err := up.MoveLog(limited, bucketLog, name(nodes[0]))
		cancel()
		w.logf("move log %s to %s, which will be sick: %v", bucketLog, name(nodes[0]), err)
	}
	faults := w.result.FaultCount()
	var events []event
	for k, i := range nodes[:minority] {
		draw := d.sickness
		if k > 0 {
			draw = d.storeSickness // a seal needs two of a chain's three journals
		}
		e := event{fault: draw(i)}
		e.kind += "-alone"
		w.begin(e)
		events = append(events, e)
	}
	err := w.awaitQuickAppends(ctx, nodes[minority:])
	for _, e := range events {
		w.end(e)
	}
	if err != nil {
		w.Errorf("appends are slow for more than %v, although the nodes %v are well: %v", progressSpan, nodes[minority:], err)
		return
	}
	if w.result.FaultCount() == faults+minority { // all took effect
		w.did(survivedSickness, 1)
	}
}

// awaitNoVerdicts waits until the earlier faults have left no node sick.
func (w *world) awaitNoVerdicts(ctx context.Context) bool {
	for began := time.Now(); !w.Failed(); _ = retry.Sleep(ctx, time.Second) {
		var err error
		for _, k := range w.keepers {
			up := k.node.Node()
			if up == nil {
				err = fmt.Errorf("%s does not run", k.node.Name)
			} else if verdicts := cluster.Verdicts(node.MemberOf(up)); len(verdicts) > 0 {
				err = fmt.Errorf("%s has the verdicts %v", k.node.Name, verdicts)
			}
		}
		if err == nil {
			return true
		}
		if time.Since(began) > probationSpan {
			w.Errorf("%v after the last fault, %v", probationSpan, err)
		}
	}
	return false
}

// awaitQuickAppends tries rounds of appends until one succeeds. None begins later than progressSpan from now.
func (w *world) awaitQuickAppends(ctx context.Context, well []int) (err error) {
	began := time.Now()
	for round := 1; time.Since(began) <= progressSpan; round++ {
		roundBegan := time.Now()
		if err = w.quickAppends(ctx, well, round); err == nil {
			w.logf("all well nodes append to all logs, after %v", time.Since(began))
			return nil
		}
		_ = retry.Sleep(ctx, time.Second-time.Since(roundBegan))
	}
	return err
}

// quickAppends appends to all logs through each of some nodes. It creates one of them first, which
// needs Raft, and may be placed on a sick node.
func (w *world) quickAppends(ctx context.Context, nodes []int, round int) error {
	ctx, cancel := context.WithTimeout(ctx, sickDelay/2)
	defer cancel()
	var mu sync.Mutex
	var failures []error
	var all sync.WaitGroup
	for _, i := range nodes {
		up := w.keepers[i].node.Node()
		if up == nil {
			return fmt.Errorf("%s does not run", name(i))
		}
		for _, log := range append([]string{"created-beside-sick-nodes"}, logs...) {
			all.Go(func() {
				_, err := up.Client().CreateOrOpen(ctx, log, wpd.LogConfig{})
				if err == nil {
					err = w.appendThrough(ctx, up.Client(), log, fmt.Sprintf("quick-%d-%d", round, i))
				}
				if err != nil {
					mu.Lock()
					defer mu.Unlock()
					failures = append(failures, fmt.Errorf("log %s through %s: %w", log, name(i), err))
				}
			})
		}
	}
	all.Wait()
	return errors.Join(failures...)
}
