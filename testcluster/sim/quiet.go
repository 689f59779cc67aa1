package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal"
)

const (
	quietRounds   = 6  // each ends with a copy
	quietStepsMax = 12 // of a round
	quietUpload   = 3 * time.Second

	idleMoves = "moves without an append" // a key of Result.Space
)

// quiet is a run that takes one random step at a time. It reaches the states that a storm's load
// passes at once: chains that end at a cut, stays without entries, a bucket without a checkpoint.
type quiet struct {
	*world
	rnd     *rand.Rand
	logs    []*wpd.Log
	appends int
}

// runQuiet is like run, for a quiet run.
func runQuiet(t testcluster.TB, seed uint64, result *Result) {
	q := &quiet{world: newWorld(t, seed, result), rnd: rand.New(rand.NewPCG(seed, 0))}
	defer func() { result.Events = q.told() }()
	shape := []struct{ nodes, journalCopies int }{{3, 1}, {1, 1}, {5, 3}, {3, 3}}[seed%4]
	cutFragments := oneOf[uint64](q.rnd, 1, 1, 2, 64)
	q.logf("%+v, cuts of %d fragments", shape, cutFragments)
	q.startCluster(shape.nodes, func(_ int, c *node.Config) {
		c.Log = wal.Settings{Window: 4, FragmentBytes: 64 << 10, CutFragments: cutFragments, UploadInterval: quietUpload}
		c.JournalCopies = shape.journalCopies
		c.Cluster.Heartbeat = slowness * cluster.HeartbeatDefault
		c.Cluster.LeaseTTL = lease
		c.Encryption.NewLogs = q.encryptsAll()
	})
	q.copier = newCopier(q.world, shape.journalCopies)
	ctx, cancel := context.WithTimeout(t.Context(), quietRounds*recoveryTime)
	defer cancel()
	defer q.closing.Wait()
	if err := q.takeSteps(ctx); err != nil {
		t.Fatalf("the last step: %v", err)
	}
	q.copier.recoverAll()
	if n := result.Space[fromBackup] - result.Space[ofOneMoment]; n > 0 {
		t.Errorf("%d backups are not of one moment, although all nodes ran", n)
	}
}

func oneOf[T any](rnd *rand.Rand, all ...T) T { return all[rnd.IntN(len(all))] }

func (q *quiet) takeSteps(ctx context.Context) error {
	if err := q.createLogs(ctx); err != nil {
		return err
	}
	for round := range quietRounds {
		for range 1 + q.rnd.IntN(quietStepsMax) {
			step := oneOf(q.rnd, q.append, q.append, q.append, q.append, q.move, q.move, q.move, q.collect, q.collect, q.idle, q.idle,
				q.trim, q.trim, q.switchDurability, q.release, oneOf(q.rnd, q.fork, q.restart))
			if err := step(ctx); err != nil {
				return err
			}
		}
		q.copier.copyCluster(q.rnd)
		if round%2 == 1 {
			q.logf("back up")
			if err := q.copier.backUp(ctx, q.someNode().Node()); err != nil {
				return err
			}
		}
	}
	return q.holdAndStop(ctx)
}

func (q *quiet) createLogs(ctx context.Context) (err error) {
	if q.relay, err = newRelay(ctx, q.world); err != nil {
		return err
	}
	for i, durability := range []wpd.Durability{wpd.DurabilityJournal, wpd.DurabilityBucket, oneOf(q.rnd, wpd.DurabilityJournal, wpd.DurabilityBucket)} {
		log, err := q.Client().Create(ctx, fmt.Sprint("log-", i), wpd.LogConfig{Durability: durability})
		if err != nil {
			return err
		}
		q.logf("%s has id %d and durability %v", log.Name(), log.ID(), durability)
		q.logs = append(q.logs, log)
	}
	return nil
}

func (q *quiet) someNode() *testcluster.Node { return q.Node(oneOf(q.rnd, q.All()...)) }
func (q *quiet) someLog() *wpd.Log           { return oneOf(q.rnd, q.logs...) }

func (q *quiet) append(ctx context.Context) error { return q.appendOne(ctx, q.someLog()) }

func (q *quiet) appendOne(ctx context.Context, log *wpd.Log) error {
	q.logf("append to %s", log.Name())
	q.appends++
	return q.appendThrough(ctx, q.Client(), log.Name(), fmt.Sprint("step-", q.appends))
}

// move moves a log a few times, and appends after some of the moves.
func (q *quiet) move(ctx context.Context) error {
	log := q.someLog()
	for range 1 + q.rnd.IntN(5) {
		to := q.someNode()
		q.logf("move %s to %s", log.Name(), to.Name)
		from, err := to.Node().MoveLog(ctx, log.Name(), to.Name)
		switch {
		case err != nil:
		case q.rnd.IntN(2) == 0:
			err = q.appendOne(ctx, log)
		case from != to.Name:
			q.did(idleMoves, 1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// release takes a log from its writer. Its next stay may then be on the same chain.
func (q *quiet) release(ctx context.Context) error {
	log := q.someLog()
	if err := q.appendOne(ctx, log); err != nil {
		return err
	}
	q.logf("release %s", log.Name())
	// The log may have no writer any more, if its chain was replaced. Nodes that do not write it do nothing.
	for _, i := range q.All() {
		if err := q.Node(i).Node().Logs().Release(ctx, log.ID()); err != nil {
			return err
		}
	}
	return nil
}

func (q *quiet) collect(ctx context.Context) error {
	q.logf("whole cycle")
	return wholeCycle(ctx, q.someNode().Node())
}

// idle waits until the journals are uploaded.
func (q *quiet) idle(ctx context.Context) error {
	q.logf("idle")
	return retry.Sleep(ctx, quietUpload+time.Second)
}

func (q *quiet) trim(ctx context.Context) error {
	log := q.someLog()
	tail, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	before := oneOf(q.rnd, tail, tail/2+1)
	q.logf("trim %s before %d of %d", log.Name(), before, tail)
	q.ledger.Trimmed(log.Name(), before)
	return log.Trim(ctx, before)
}

func (q *quiet) switchDurability(ctx context.Context) error {
	log := q.someLog()
	to := oneOf(q.rnd, wpd.DurabilityBucket, wpd.DurabilityJournal)
	q.logf("give %s durability %v", log.Name(), to)
	return log.Configure(ctx, func(c *wpd.LogConfig) { c.Durability = to })
}

// fork makes a fork, which keeps stays alive that its source no longer needs.
func (q *quiet) fork(ctx context.Context) error {
	log := q.someLog()
	q.logf("fork %s", log.Name())
	_, err := log.Fork(ctx, fmt.Sprint("fork-", q.rnd.Uint32()), wpd.ForkOptions{})
	return err
}

func (q *quiet) restart(ctx context.Context) error {
	n := q.someNode()
	q.logf("kill and start %s", n.Name)
	n.Kill()
	if err := n.Start(ctx); err != nil {
		return err
	}
	q.AwaitReady()
	return nil
}

func (q *quiet) stopAll() {
	var all sync.WaitGroup
	for _, i := range q.All() {
		all.Go(func() {
			// The last nodes may find no majority to record their seals.
			q.logf("%s has stopped: %v", name(i), q.Node(i).Stop())
		})
	}
	all.Wait()
}

// holdAndStop sets a hold, and stops all nodes in good order. The bucket must know the hold then.
func (q *quiet) holdAndStop(ctx context.Context) error {
	log := q.someLog()
	q.logf("hold %s, and stop all nodes", log.Name())
	tail, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	hold, err := log.Hold(ctx, "last", tail)
	if err != nil {
		return err
	}
	q.closing.Wait()
	q.stopAll()
	q.copier.copyCluster(q.rnd, func(ctx context.Context, r *recoveredCluster) error {
		recovered, err := r.Client().Log(ctx, log.Name())
		if err != nil {
			return fmt.Errorf("the log that was held before the stop: %w", err)
		}
		info, err := recovered.Info(ctx)
		if err == nil && !slices.Contains(info.Holds, hold) {
			return fmt.Errorf("log %s had the hold %+v before the stop, and has %+v", log.Name(), hold, info.Holds)
		}
		return err
	})
	return nil
}
