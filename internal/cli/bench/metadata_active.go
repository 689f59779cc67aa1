package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/output"
)

const (
	// metadataEntryBytes is the size of an active log's later entries.
	metadataEntryBytes = 100
	// metadataAsked is how many active logs are asked for their writer.
	metadataAsked = 50
)

// whileActive runs the phases in which the active logs take appends.
func (r *metadataRun) whileActive(ctx context.Context) error {
	if err := r.startAppends(ctx); err != nil {
		return err
	}
	// An append waits for its node for ever, so an interrupt or a failure must close the client.
	abort := func() { _ = r.cluster.Client.Close() } // Cluster.Close returns the same error
	defer context.AfterFunc(ctx, abort)()
	for _, phase := range []func(context.Context) error{r.measureAppends, r.timeCalls, r.killAndRestart} {
		if err := phase(ctx); err != nil {
			r.appends.stop()
			abort()
			_ = r.appends.end() // what went wrong first is the error that counts
			return err
		}
	}
	return r.appends.end()
}

// startAppends opens a Writer for each active log, and appends to them in turns.
func (r *metadataRun) startAppends(ctx context.Context) error {
	numbers := scattered(metadataActive, r.bulk(), 1)
	r.result.Active = len(numbers)
	r.say("opening %s active logs", output.Count(len(numbers)))
	r.active = map[int]*stream{}
	logs := make([]*wpd.Log, len(numbers))
	l := &load{producers: []*producer{{payloads: newPayloads(metadataEntryBytes, 1, 0)}}}
	var g errgroup.Group
	g.SetLimit(verifyAtOnce)
	for k, i := range numbers {
		_, s := firstEntry(i)
		r.active[i] = s
		l.streams = append(l.streams, s)
		g.Go(func() (err error) {
			if logs[k], err = r.cluster.Client.Log(ctx, metadataLog(i)); err != nil {
				return err
			}
			s.writer, err = logs[k].Writer(ctx)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("open the active logs: %w", err)
	}
	r.appends = startTrickle(ctx, logs, l, float64(len(logs))/metadataTurn.Seconds())
	return nil
}

// waitsAfter lets the appends go on for a time, and returns how long those took that were due since the last call.
func (r *metadataRun) waitsAfter(ctx context.Context, d time.Duration) (waits, error) {
	if err := retry.Sleep(ctx, d); err != nil {
		return waits{}, err
	}
	s, err := r.appends.next()
	return s.waits(), err
}

// measureAppends measures the active logs' latency, after a warm-up.
func (r *metadataRun) measureAppends(ctx context.Context) error {
	if _, err := r.waitsAfter(ctx, r.restTime()); err != nil {
		return err
	}
	r.say("appending for %s", output.Duration(r.activeTime()))
	u, err := r.observe(ctx, r.activeTime())
	if err != nil {
		return err
	}
	w, err := r.waitsAfter(ctx, 0)
	if err != nil {
		return err
	}
	x := r.result
	x.AppendP50 = w.P50
	x.AppendP99 = w.P99
	x.AppendMax = w.Max
	x.WhileActive = u
	r.report(x.appendField())
	r.report(u.field("while active"))
	return nil
}

// killAndRestart kills the node that writes most active logs, once in each round.
func (r *metadataRun) killAndRestart(ctx context.Context) error {
	x := r.result
	var cpu []float64
	for range r.rounds {
		if _, _, err := r.sampleMemory(ctx, "before the kill"); err != nil { // a node's peak ends with it
			return err
		}
		victim, err := r.busiestWriter(ctx)
		if err != nil {
			return err
		}
		pause, err := r.kill(ctx, victim)
		if err != nil {
			return err
		}
		used, err := r.restart(ctx, victim)
		if err != nil {
			return err
		}
		w, err := r.waitsAfter(ctx, metadataTurn)
		if err != nil {
			return err
		}
		r.say("the longest append around the restart: %s", msText(w.Max))
		if r.stateless {
			pause = w.Max
		}
		cpu = append(cpu, used)
		x.PauseRound = append(x.PauseRound, pause)
	}
	x.PauseMs = output.Round(median(x.PauseRound))
	x.PauseMax = most(x.PauseRound)
	x.RestartMs = output.Round(median(x.RestartRound))
	x.RestartMax = most(x.RestartRound)
	x.RestartCPU = output.Round(median(cpu))
	r.report(x.pauseField())
	r.report(x.restartField())
	return nil
}

// busiestWriter returns the node that writes most of a sample of the active logs.
func (r *metadataRun) busiestWriter(ctx context.Context) (int, error) {
	logs := r.appends.logs
	written := make([]int, r.nodes)
	for _, k := range scattered(metadataAsked, len(logs), 3) {
		info, err := logs[k].KnownInfo(ctx)
		if err != nil {
			return 0, err
		}
		if info.Writer == "" { // it is moving
			continue
		}
		node, err := r.cluster.Index(info.Writer)
		if err != nil {
			return 0, err
		}
		written[node]++
	}
	if slices.Max(written) == 0 {
		return 0, errors.New("no active log has a writer")
	}
	return slices.Index(written, slices.Max(written)), nil
}

// kill ends a node. In a cluster it waits until the others have acknowledged an append to every active log, and
// returns the longest wait in milliseconds.
func (r *metadataRun) kill(ctx context.Context, victim int) (pause float64, err error) {
	leader, err := r.leader(ctx)
	if err != nil {
		return 0, err
	}
	if _, err := r.waitsAfter(ctx, 0); err != nil {
		return 0, err
	}
	node := r.cluster.Nodes[victim]
	r.say("killing node %s; the leader is %s", node.Name, leader.Name)
	r.killed.Store(node, true)
	if err := node.Cmd.Process.Kill(); err != nil {
		return 0, err
	}
	<-node.Ended
	if r.stateless {
		return 0, nil
	}
	w, err := r.waitsAfter(ctx, r.restTime())
	if err != nil {
		return 0, err
	}
	r.say("the longest append after the kill: %s", msText(w.Max))
	return w.Max, nil
}

// restart starts a killed node, and returns its processor time until it was ready, in milliseconds.
func (r *metadataRun) restart(ctx context.Context, victim int) (cpu float64, err error) {
	x := r.result
	begin := time.Now()
	if err := r.cluster.Restart(ctx, victim); err != nil {
		return 0, err
	}
	took := msSince(begin)
	go r.watch(ctx, r.cluster.Nodes[victim])
	r.say("ready again after %s", msText(took))
	x.RestartRound = append(x.RestartRound, took)
	x.lastRestarted = victim
	s, err := statusAt(ctx, r.cluster, victim)
	if err != nil {
		return 0, err
	}
	x.RSSRestarted = max(x.RSSRestarted, int64(s.GetStats().GetRssBytes()))
	_, err = r.cluster.Settled(ctx)
	return float64(s.GetStats().GetCpuMicros()) / 1e3, err
}
