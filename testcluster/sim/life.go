package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

// ending is something that is being done to the life of a node.
type ending struct {
	*keeper
	hits atomic.Int32
	work sync.WaitGroup // what takes a while
}

// life makes a fault of the life of a node, which runs again when it has ended.
func (d dice) life(kind string, begin func(x *ending)) fault {
	i := d.IntN(d.nodes)
	var x ending
	return fault{
		kind: kind, what: name(i), parts: []string{"life of " + name(i)},
		begin: func(w *world) {
			x.keeper = w.keepers[i]
			begin(&x)
		},
		end: func(*world) int {
			x.work.Wait()
			x.node.Disk.Next(nil)
			x.rebootIfBroken()
			x.release()
			return int(x.hits.Load())
		},
	}
}

// kill kills the node, which stays down.
func (x *ending) kill() {
	x.hold()
	if x.node.Kill() {
		x.hits.Add(1)
	}
}

// kill kills a node, which is down for a while then.
func (d dice) kill() fault {
	return d.life("kill", (*ending).kill)
}

// powerCut kills a node in the middle of a write of its metadata or of a journal. What was not
// synced by then is lost, or by chance is not.
func (d dice) powerCut() fault {
	lost := d.IntN(3) > 0
	kind := map[bool]string{true: "power-cut-loses-write", false: "power-cut-keeps-write"}[lost]
	return d.life(kind, func(x *ending) {
		x.node.Disk.Next(func(write func() error) error {
			if !lost {
				if err := write(); err != nil {
					return err
				}
			}
			x.kill()
			return testcluster.ErrCut
		})
	})
}

// stop stops a node in good order.
func (d dice) stop() fault {
	return d.life("stop", func(x *ending) {
		x.hold()
		if x.node.Node() == nil {
			return
		}
		x.hits.Add(1)
		x.work.Go(func() {
			if err := x.node.Stop(); err != nil {
				x.w.logf("%s did not stop in good order: %v", x.node.Name, err)
			}
		})
	})
}

// pause stops a node as SIGSTOP does.
func (d dice) pause() fault { return pauseOf(d.IntN(d.nodes)) }

func pauseOf(i int) fault {
	var before testcluster.Counts
	return fault{
		kind: "pause", what: name(i), parts: []string{"life of " + name(i)},
		begin: func(w *world) {
			before = w.Net.Around(name(i))
			w.Net.Pause(name(i))
		},
		end: func(w *world) int {
			c := w.Net.Around(name(i)).Since(before)
			w.Net.Resume(name(i))
			return c.BytesHeld + c.PacketsHeld + c.RequestsHeld + c.DialsStalled
		},
	}
}

// badDisk fails a write: there is no space, or no disk. If it is one of the metadata, the node
// can't go on, and must say so. A journal no longer counts as a copy until the node restarts.
func (d dice) badDisk() fault {
	err := []error{syscall.ENOSPC, syscall.EIO}[d.IntN(2)]
	return d.life("disk-error", func(x *ending) {
		x.node.Disk.Next(func(func() error) error {
			x.set(&x.broken, true)
			x.hits.Add(1)
			return err
		})
	})
}

// slowDisk has a write of the metadata or of a journal take long.
func (d dice) slowDisk() fault {
	late := time.Second + d.under(9*time.Second)
	return d.life("slow-disk", func(x *ending) {
		x.node.Disk.Next(func(write func() error) error {
			x.hits.Add(1)
			time.Sleep(late)
			return write()
		})
	})
}

// handOver makes a node the leader, whose disk takes its time just then: for some, longer
// than a hand-over may take.
func (d dice) handOver() fault {
	late := d.under(10 * time.Second)
	return d.life("hand-over", func(x *ending) {
		up := x.node.Node()
		if up == nil {
			return
		}
		x.work.Go(func() {
			ctx, cancel := context.WithTimeout(x.w.Context(), faultSpan)
			defer cancel()
			if c, err := up.Cluster(ctx); err != nil || c.GetLeaderNodeId() == x.node.Name {
				return
			}
			x.node.Disk.Next(func(write func() error) error {
				if ctx.Err() == nil { // it is under way
					x.hits.Add(1)
					time.Sleep(late)
				}
				return write()
			})
			leader, err := up.TransferLeader(ctx, x.node.Name)
			x.w.logf("after the hand-over to %s, %q leads: %v", x.node.Name, leader, err)
		})
	})
}

// fullDisk leaves a node little disk space, and lets it know.
func (d dice) fullDisk() fault {
	i := d.IntN(d.nodes)
	return fault{
		kind: "full-disk", what: name(i), parts: []string{"room of " + name(i)},
		begin: func(w *world) { w.Node(i).Disk.SetFree(1 << 20) },
		end: func(w *world) int {
			defer w.Node(i).Disk.SetFree(1 << 40)
			return w.Node(i).Disk.Looks()
		},
	}
}

// clockStepMax is more than any clockStep.
const clockStepMax = 61 * time.Second

// clockStep has the clock of a node jump, and back.
func (d dice) clockStep() fault {
	i := d.IntN(d.nodes)
	by := (time.Duration(d.IntN(2))*2 - 1) * (100*time.Millisecond + d.under(time.Duration(1+d.IntN(60))*time.Second))
	return fault{
		kind: "clock-step", what: fmt.Sprintf("%s by %v", name(i), by), parts: []string{"clock of " + name(i)},
		begin: func(w *world) { w.Node(i).Clock.Step(by) },
		end: func(w *world) int {
			defer w.Node(i).Clock.Step(0)
			return w.Node(i).Clock.Reads()
		},
	}
}

// newcomer has a node lose its disk, by itself or because it is removed first, and
// come back as another member. One at a time can be spared, so there is one in a run.
func (d dice) newcomer() fault {
	removed := d.IntN(2) == 0
	kind := map[bool]string{true: "removal", false: "wipe"}[removed]
	return d.life(kind, func(x *ending) {
		x.work.Go(func() {
			if removed {
				if x.remove() {
					x.hits.Add(1)
				}
				return
			}
			x.hold()
			x.node.Kill()
			if err := x.node.Wipe(); err != nil {
				x.w.Errorf("wipe %s: %v", x.node.Name, err)
				return
			}
			x.hits.Add(1)
		})
	})
}

// remove removes the node from the cluster, whether it runs or not. It comes back by
// its keeper, as another member of its name: so it is removed by its identity.
func (k *keeper) remove() bool {
	identity := k.identity()
	k.set(&k.removed, true)
	ctx, cancel := context.WithTimeout(k.w.Context(), faultSpan)
	defer cancel()
	for ; identity != "" && ctx.Err() == nil; _ = retry.Sleep(ctx, restartPause) {
		for _, other := range k.w.keepers {
			up := other.node.Node()
			if up == nil || other == k {
				continue
			}
			if _, err := up.RemoveNode(ctx, identity); err == nil || errors.Is(err, wpd.ErrNotFound) {
				return true
			}
		}
	}
	return false
}

// identity is who the node is, empty if it does not run.
func (k *keeper) identity() string {
	up := k.node.Node()
	if up == nil {
		return ""
	}
	s, err := up.Status(k.w.Context())
	if err != nil {
		return ""
	}
	return s.GetIdentity()
}
