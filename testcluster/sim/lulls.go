package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	// A lull lasts from lullMin to lullMin+lullSpan. That is longer than any client tries to resume.
	lullMin  = 130 * time.Second
	lullSpan = 2 * time.Minute

	lullRounds    = 2 // each ends with an entry in every log
	lullFaultsMin = 2 // of a round
	downtimeMax   = 30 * time.Second

	lullsSurvived = "lulls that followers survived" // a key of Result.Space
)

// lulls is a run whose clients have nothing to do between its faults. It finds the deadlines and counts that only
// an entry resets. Unlike the clients in storms, these open nothing again: any error of theirs fails the run.
type lulls struct {
	*world
	rnd  *rand.Rand
	logs []*idleLog
}

// idleLog is a log with the clients that stay open for a whole run.
type idleLog struct {
	*wpd.Log
	writer    *wpd.Writer
	followers map[string]chan wpd.Entry // what each has read, by its kind
}

// runLulls is like run, for a run with lulls.
func runLulls(t testcluster.TB, seed uint64, result *Result) {
	l := &lulls{world: newWorld(t, seed, result), rnd: rand.New(rand.NewPCG(seed, 0))}
	ctx, cancel := context.WithCancel(t.Context())
	var followers sync.WaitGroup
	defer func() {
		cancel()
		followers.Wait()
		l.closing.Wait()
		result.Events = l.told()
		result.Time = time.Since(l.start)
	}()
	l.startCluster([]int{1, 3}[seed%2], func(_ int, c *node.Config) {
		c.JournalCopies = result.Nodes
		c.Cluster.Heartbeat = slowness * cluster.HeartbeatDefault
		c.Cluster.LeaseTTL = lease
	})
	for _, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		if err := l.openLog(ctx, &followers, durability); err != nil {
			t.Fatalf("open the clients of a log with durability %v: %v", durability, err)
		}
	}
	for round := 0; round < lullRounds && !t.Failed(); round++ {
		for i := range lullFaultsMin + l.rnd.IntN(2) {
			if i > 0 {
				l.logf("lull")
				time.Sleep(lullMin + dice{Rand: l.rnd}.under(lullSpan))
				l.did(lullsSurvived, 1)
			}
			oneOf(l.rnd, l.killInTurn, l.stopInTurn, l.killAll)()
		}
		for _, log := range l.logs {
			if err := l.reachFollowers(ctx, log, fmt.Sprint("round ", round)); err != nil {
				t.Fatalf("log %s: %v", log.Name(), err)
			}
		}
	}
	for _, log := range l.logs {
		l.closeLater(log.writer)
	}
}

func (l *lulls) openLog(ctx context.Context, followers *sync.WaitGroup, durability wpd.Durability) error {
	name := durability.String()
	log, err := l.Dial("app-"+name).Create(ctx, name, wpd.LogConfig{Durability: durability})
	if err != nil {
		return err
	}
	writer, err := log.Writer(ctx, wpd.Exclusive())
	if err != nil {
		return err
	}
	writer.Done() // it watches for a successor from now on
	plain, err := log.Reader(ctx, wpd.Earliest, wpd.Follow())
	if err != nil {
		return err
	}
	filtered, err := log.Reader(ctx, wpd.Earliest, wpd.Follow(), wpd.Where("size > 0"))
	if err != nil {
		return err
	}
	cursor, err := log.CursorReader(ctx, "idle", wpd.Earliest, wpd.Follow())
	if err != nil {
		return err
	}
	idle := &idleLog{Log: log, writer: writer, followers: make(map[string]chan wpd.Entry)}
	for kind, r := range map[string]*wpd.Reader{"plain": plain, "filtered": filtered, "cursor": cursor.Reader} {
		entries := make(chan wpd.Entry)
		idle.followers[kind] = entries
		followers.Go(func() {
			defer close(entries)
			if err := passEntries(ctx, r, entries); ctx.Err() == nil {
				l.Errorf("the %s follower of log %s: %v", kind, name, err)
			}
		})
	}
	l.logs = append(l.logs, idle)
	return nil
}

// passEntries sends a reader's entries to a channel until the first error.
func passEntries(ctx context.Context, r *wpd.Reader, to chan<- wpd.Entry) error {
	defer r.Close() //nolint:errcheck // it only frees
	for {
		e, err := r.Next(ctx)
		if err != nil {
			return err
		}
		select {
		case to <- e:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// reachFollowers appends an entry, which must be the next one of every follower.
func (l *lulls) reachFollowers(ctx context.Context, log *idleLog, data string) error {
	l.logf("append to %s", log.Name())
	ctx, cancel := context.WithTimeout(ctx, recoveryTime)
	defer cancel()
	lsn, err := log.writer.Append(ctx, []byte(data))
	if err != nil {
		return err
	}
	for kind, entries := range log.followers {
		select {
		case e := <-entries:
			if e.LSN != lsn || string(e.Data) != data {
				return fmt.Errorf("the %s follower got %q at LSN %d, want %q at %d", kind, e.Data, e.LSN, data, lsn)
			}
		case <-ctx.Done():
			return fmt.Errorf("the %s follower has not got LSN %d after %v", kind, lsn, recoveryTime)
		}
	}
	return nil
}

// Each fault restarts every node, so it breaks every stream.

func (l *lulls) killInTurn() {
	for _, i := range l.rnd.Perm(l.result.Nodes) {
		l.restart("kill", l.Kill, i)
	}
}

func (l *lulls) stopInTurn() {
	for _, i := range l.rnd.Perm(l.result.Nodes) {
		l.restart("stop", l.Stop, i)
	}
}

func (l *lulls) killAll() { l.restart("kill", l.Kill, l.All()...) }

func (l *lulls) restart(kind string, end func(...int), nodes ...int) {
	l.logf("%s and start %v", kind, l.Names(nodes...))
	end(nodes...)
	l.result.Faults[kind] += len(nodes)
	_ = retry.Sleep(l.Context(), dice{Rand: l.rnd}.under(downtimeMax)) // Start notices the end of the run
	l.Start(nodes...)
	l.AwaitReady()
}
