//go:build unix

package main

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/faults"
)

// roundOfFaults is one round. Each fault fails unless it took effect.
var roundOfFaults = []struct {
	name   string
	inject func(*run) error
}{
	{"lose answers", withoutFence((*run).loseAnswers)},
	{"kill the node that writes the log", withoutFence((*run).killWriterNode)},
	{"refuse a line in a full pipeline", (*run).refuseLine},
	{"kill the primary", (*run).killPrimary},
	{"trim the log past the replica", (*run).overtakeReplica},
	{"kill the node of the primary's stream", withoutFence((*run).killStreamNode)},
	{"start two rivals of a busy primary", (*run).startRivals},
	{"kill the replica", (*run).killReplica},
	{"replace a paused primary", (*run).replacePaused},
	{"stop the node of the primary's stream", withoutFence((*run).stopStreamNode)},
	{"replace an idle primary, and start it again", (*run).replaceIdle},
	{"kill the primary and the node that writes the log", (*run).killPrimaryAndNode},
}

// withoutFence requires that the primary goes on after a fault without taking the log anew.
func withoutFence(inject func(*run) error) func(*run) error {
	return func(r *run) error {
		before, err := r.log.Info(r.ctx)
		if err != nil {
			return err
		}
		if err := inject(r); err != nil {
			return err
		}
		if err := r.awaitProgress(); err != nil {
			return err
		}
		after, err := r.log.Info(r.ctx)
		if err != nil {
			return err
		}
		if after.Generation != before.Generation {
			return r.primary.blame("it has fenced itself: the generation went from %d to %d; want it to resume", before.Generation, after.Generation)
		}
		return nil
	}
}

// loseAnswers breaks the primary's stream while several of its entries are stored and unanswered.
func (r *run) loseAnswers() error {
	for range 20 { // the primary may be busy with a snapshot
		r.primaryProxy.Mute()
		if err := retry.Sleep(r.ctx, 500*time.Millisecond); err != nil {
			return err
		}
		r.primaryProxy.Block()
		tail, err := r.log.Tail(r.ctx, wpd.Linearizable())
		if err != nil {
			return err
		}
		unanswered := int(tail) - 1 - r.primary.now().lsn
		r.primaryProxy.Unblock()
		if unanswered > 1 {
			r.counts["stored entries whose answers were lost"] += unanswered
			return nil
		}
		if err := r.awaitProgress(); err != nil {
			return err
		}
	}
	return r.primary.blame("it never had two stored entries without an answer; want it to send without waiting")
}

// refuseLine lets an error follow a burst of answers, while the primary is likely to be busy with a snapshot. Its
// library may then drop some of the answers.
func (r *run) refuseLine() error {
	const before, after = 60, 3
	old := r.primary
	r.stopFeeding()
	if err := r.approachSnapshot(); err != nil {
		return err
	}
	given := old.now().given
	old.give(slices.Concat(randomWords(before), []string{strings.Repeat("x", entryBytesMax)}, randomWords(after)))
	if err := old.awaitExit(r.ctx, exitFailed); err != nil {
		return err
	}
	s := old.now()
	if want := given + before + 1; s.refused != want {
		return old.blame("it reported line %d as refused (0: none), after %d acknowledgements; want line %d", s.refused, s.acked, want)
	}
	r.counts["stored entries whose answers a refusal overtook"] += given + before - s.acked
	return r.startSuccessor()
}

// approachSnapshot gives the primary lines until a snapshot is due after one more, and waits for their answers.
func (r *run) approachSnapshot() error {
	const snapshotEvery = 1000 // entries, as in the contract
	if err := r.primary.awaitAcked(r.ctx, r.primary.now().given); err != nil {
		return err
	}
	if err := r.readSnapshot(); err != nil {
		return err
	}
	sinceSnapshot := r.primary.now().lsn + 1 - max(int(r.snapshotLSN()), 1)
	r.primary.give(randomWords(snapshotEvery - 1 - sinceSnapshot%snapshotEvery))
	return r.primary.awaitAcked(r.ctx, r.primary.now().given)
}

func (r *run) killWriterNode() error {
	return r.replaceWriterNode(r.awaitProgress)
}

func (r *run) killPrimaryAndNode() error {
	return r.replaceWriterNode(r.killPrimary)
}

// replaceWriterNode kills the node that writes the log. Another one must have taken over when meanwhile returns.
func (r *run) replaceWriterNode(meanwhile func() error) error {
	before, err := r.log.Info(r.ctx)
	if err != nil {
		return err
	}
	node, err := r.cluster.Index(before.Writer)
	if err != nil {
		return err
	}
	return r.withoutNode(node, syscall.SIGKILL, func() error {
		if err := meanwhile(); err != nil {
			return err
		}
		r.counts["takeovers of the log by another node"]++
		return r.poll("another node to write the log", func() (bool, error) {
			after, err := r.log.Info(r.ctx)
			return after.Writer != "" && after.Writer != before.Writer, err
		})
	})
}

func (r *run) killStreamNode() error { return r.endStreamNode(syscall.SIGKILL) }

func (r *run) stopStreamNode() error { return r.endStreamNode(syscall.SIGTERM) }

func (r *run) endStreamNode(signal syscall.Signal) error {
	node := r.primaryProxy.LastNode()
	return r.withoutNode(node, signal, func() error {
		if err := r.awaitProgress(); err != nil {
			return err
		}
		r.counts["moves of a primary to another node"]++
		return r.poll("an answer from another node", func() (bool, error) { return r.primaryProxy.LastNode() != node, nil })
	})
}

// withoutNode ends a node, calls meanwhile, and starts the node again.
func (r *run) withoutNode(i int, signal syscall.Signal, meanwhile func() error) error {
	if err := faults.EndNode(r.cluster.Nodes[i], signal); err != nil {
		return r.cluster.Blame(err)
	}
	if signal == syscall.SIGKILL {
		r.countKill("nodes")
	} else {
		r.counts["orderly stops of nodes"]++
	}

	if err := meanwhile(); err != nil {
		return err
	}
	if err := r.cluster.Restart(r.ctx, i); err != nil {
		return r.cluster.Blame(err)
	}
	_, err := r.cluster.Settled(r.ctx)
	return err
}

func (r *run) countKill(victims string) {
	r.kills++
	r.counts["kills of "+victims]++
}

func (r *run) killPrimary() error {
	if err := r.primary.kill(); err != nil {
		return err
	}
	r.countKill("primaries")
	return r.startSuccessor()
}

func (r *run) killReplica() error {
	if err := r.replica.kill(); err != nil {
		return err
	}
	r.countKill("replicas")
	return r.startReplica()
}

// overtakeReplica cuts the replica off until the entries that it needs next are trimmed.
func (r *run) overtakeReplica() error {
	if r.replicaProxy.Block() == 0 {
		return r.replica.blame("it has no connection to the addresses that it was given")
	}
	// The replica cannot have got more than the log has now, whatever it still prints.
	tail, err := r.log.Tail(r.ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	restores := r.replica.now().restores
	err = r.poll("a new snapshot", func() (bool, error) {
		err := r.readSnapshot()
		return r.snapshotLSN() > tail, err
	})
	if err != nil {
		return err
	}
	if err := r.readLog(); err != nil {
		return err
	}
	// The primary's own trims stop at the snapshots that restores have pinned.
	if err := r.log.Trim(r.ctx, r.snapshotLSN()); err != nil {
		return err
	}
	r.replicaProxy.Unblock()
	r.counts["replicas overtaken by a trim"]++
	return r.replica.await(r.ctx, "the restore of a snapshot", func(s status) bool { return s.restores > restores })
}

// startRivals starts two primaries at once. Only the one with the higher term may remain of the three.
func (r *run) startRivals() error {
	old := r.primary
	loser, err := r.startPrimary()
	if err != nil {
		return err
	}
	defer loser.feed(r.ctx)()
	if err := r.startSuccessor(); err != nil {
		return err
	}
	return errors.Join(r.awaitFenced(old), r.awaitFenced(loser))
}

// replacePaused lets the old primary wake up, with input waiting, after its successor has appended.
func (r *run) replacePaused() error {
	old := r.primary
	if err := old.signal(syscall.SIGSTOP); err != nil {
		return err
	}
	if err := r.startSuccessor(); err != nil {
		return err
	}
	if err := old.signal(syscall.SIGCONT); err != nil { // it fails if the primary ran on, and so has exited
		return err
	}
	return r.awaitFenced(old)
}

// replaceIdle gives the old primary no append by which it could learn of its successor.
func (r *run) replaceIdle() error {
	old := r.primary
	r.stopFeeding()
	if err := old.awaitAcked(r.ctx, old.now().given); err != nil {
		return err
	}
	if err := r.startSuccessor(); err != nil {
		return err
	}
	if err := r.awaitFenced(old); err != nil {
		return err
	}
	again, err := r.start(r.primaryProxy, "primary", old.term)
	if err != nil {
		return err
	}
	again.give(randomWords(5))
	return r.awaitFenced(again)
}

func (r *run) awaitFenced(c *client) error {
	r.counts["primaries that exited as fenced"]++
	return c.awaitExit(r.ctx, exitFenced)
}
