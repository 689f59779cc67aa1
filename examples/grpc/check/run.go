//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/dev/faults"
)

// firstTerm fits neither into 32 bits nor into a float.
const firstTerm = 1<<60 + 1

// run is a cluster with its clients. Only one goroutine calls its methods.
type run struct {
	ctx     context.Context
	command []string
	cluster *devcluster.Cluster
	log     *wpd.Log

	primaryProxy *faults.Proxy
	replicaProxy *faults.Proxy

	clients     []*client
	primary     *client
	replica     *client
	nextTerm    uint64
	stopFeeding func() // of the primary

	history history // without its clients
	kills   int
	counts  map[string]int // of what took effect
}

func checkUnderFaults(ctx context.Context, command []string, binary string, kills int) (err error) {
	if _, err := exec.LookPath(binary); err != nil {
		return fmt.Errorf(`%w; run "make build", or name the program with -wpd`, err)
	}
	r := &run{ctx: ctx, command: command, nextTerm: firstTerm, counts: make(map[string]int)}
	if r.cluster, err = devcluster.Start(ctx, "", 3, func(x *devcluster.Node) { x.Exe = binary }); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.cluster.Close()) }()
	if r.primaryProxy, err = faults.StartProxy(strings.Split(r.cluster.Addrs(), ",")); err != nil {
		return err
	}
	defer r.primaryProxy.Close()
	if r.replicaProxy, err = faults.StartProxy(strings.Split(r.cluster.Addrs(), ",")); err != nil {
		return err
	}
	defer r.replicaProxy.Close()
	defer func() {
		for _, c := range r.clients {
			c.end()
		}
	}()

	if err := r.begin(); err != nil {
		return err
	}
	for r.kills < kills {
		if err := r.round(); err != nil {
			return err
		}
	}
	if err := r.finish(); err != nil {
		return err
	}
	for _, what := range slices.Sorted(maps.Keys(r.counts)) {
		fmt.Printf("%7d %s\n", r.counts[what], what)
	}
	fmt.Printf("passed: %s, with %d kills\n", strings.Join(command, " "), r.kills)
	return nil
}

func (r *run) begin() (err error) {
	if _, err := r.cluster.Settled(r.ctx); err != nil {
		return r.cluster.Blame(err)
	}
	if r.log, err = r.cluster.Client.Create(r.ctx, logName, wpd.LogConfig{EntryBytesMax: entryBytesMax}); err != nil {
		return err
	}
	if err := r.readLog(); err != nil {
		return err
	}
	first, err := r.startPrimary()
	if err != nil {
		return err
	}
	if err := first.awaitReady(r.ctx); err != nil {
		return err
	}
	// Long words make each snapshot larger than one message. They come singly, so that they fit into the pipe.
	for i := range 40 {
		first.give([]string{fmt.Sprint(strings.Repeat("long", 2000), i)})
		if err := first.awaitAcked(r.ctx, i+1); err != nil {
			return err
		}
	}
	if err := r.startReplica(); err != nil {
		return err
	}
	return r.lead(first)
}

// round injects each fault once. After each, the clients must make progress and have a correct history.
func (r *run) round() error {
	for _, f := range roundOfFaults {
		began := time.Now()
		if err := f.inject(r); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		if err := errors.Join(r.awaitProgress(), r.verify()); err != nil {
			return fmt.Errorf("after %q: %w", f.name, err)
		}
		fmt.Printf("%5.1f s  %s\n", time.Since(began).Seconds(), f.name)
	}
	return nil
}

func (r *run) finish() error {
	r.stopFeeding()
	r.primary.give(randomWords(100))
	if err := r.primary.stdin.Close(); err != nil {
		return err
	}
	if err := r.primary.awaitExit(r.ctx, 0); err != nil {
		return fmt.Errorf("after the end of the input: %w", err)
	}
	if s := r.primary.now(); s.acked != s.given {
		return r.primary.blame("it exited with %d of its %d lines acknowledged", s.acked, s.given)
	}
	if err := errors.Join(r.awaitReplica(), r.verify()); err != nil {
		return err
	}

	for _, c := range r.clients {
		s := c.now()
		r.counts["acknowledged entries"] += s.acked
		r.counts["snapshots restored"] += s.restores
	}
	r.counts["snapshots compared with a replay"] = len(r.history.Snapshots)
	return nil
}

func (r *run) start(through *faults.Proxy, role string, term uint64) (*client, error) {
	c, err := startClient(r.command, strings.Join(through.Addresses(), ","), fmt.Sprint(role, " ", len(r.clients)+1), term)
	if err != nil {
		return nil, err
	}
	r.clients = append(r.clients, c)
	return c, nil
}

func (r *run) startPrimary() (*client, error) {
	term := r.nextTerm
	r.nextTerm++
	return r.start(r.primaryProxy, "primary", term)
}

func (r *run) startReplica() (err error) {
	r.replica, err = r.start(r.replicaProxy, "replica", 0)
	return err
}

// lead makes c the primary, and waits until it appends. The one before it gets input until it exits.
func (r *run) lead(c *client) error {
	r.primary = c
	r.stopFeeding = c.feed(r.ctx)
	return c.awaitAcked(r.ctx, c.now().given+1)
}

func (r *run) startSuccessor() error {
	c, err := r.startPrimary()
	if err != nil {
		return err
	}
	return r.lead(c)
}

// awaitProgress waits until lines that the primary gets from now on have reached the replica.
func (r *run) awaitProgress() error {
	if err := r.primary.awaitAcked(r.ctx, r.primary.now().given+20); err != nil {
		return err
	}
	return r.awaitReplica()
}

func (r *run) awaitReplica() error {
	lsn := r.primary.now().lsn
	return r.replica.await(r.ctx, fmt.Sprint("LSN ", lsn), func(s status) bool { return s.lsn >= lsn })
}

// verify checks the history so far. Output is taken before the log, and input after it, because the clients go on.
func (r *run) verify() error {
	var clients []clientHistory
	for _, c := range r.clients {
		clients = append(clients, c.history())
	}
	if err := r.readSnapshot(); err != nil {
		return r.cluster.Blame(fmt.Errorf("read the newest snapshot: %w", err))
	}
	if err := r.readLog(); err != nil {
		return r.cluster.Blame(fmt.Errorf("read the log: %w", err))
	}
	for i, c := range r.clients {
		clients[i].Input = c.history().Input
	}
	h := r.history
	h.Clients = clients
	return h.Check()
}

// readLog adds the new entries to the history. Its hold keeps the clients from trimming what it has not read.
func (r *run) readLog() error {
	for e, err := range r.log.Read(r.ctx, wpd.From(r.nextLSN()), wpd.Linearizable()) {
		if err != nil {
			return err
		}
		if e.LSN != r.nextLSN() {
			return fmt.Errorf("got LSN %d; want %d", e.LSN, r.nextLSN())
		}
		r.history.Log = append(r.history.Log, string(e.Data))
	}
	_, err := r.log.Hold(r.ctx, "check", r.nextLSN())
	return err
}

func (r *run) nextLSN() wpd.LSN { return wpd.LSN(len(r.history.Log) + 1) }

// readSnapshot adds the newest snapshot to the history.
func (r *run) readSnapshot() error {
	all, err := r.log.Snapshots(r.ctx)
	if err != nil || len(all) == 0 || all[len(all)-1].Next == r.snapshotLSN() {
		return err
	}
	s, err := r.log.OpenSnapshot(r.ctx)
	if err != nil {
		return err
	}
	data, err := io.ReadAll(s)
	if err = errors.Join(err, s.Close()); errors.Is(err, wpd.ErrSnapshotGone) {
		return nil // the next call reads its successor
	}
	if err != nil {
		return err
	}
	r.history.Snapshots = append(r.history.Snapshots, savedSnapshot{Next: int(s.Info().Next), Data: data})
	return nil
}

// snapshotLSN returns where the history's newest snapshot ends, or 0.
func (r *run) snapshotLSN() wpd.LSN {
	if len(r.history.Snapshots) == 0 {
		return 0
	}
	return wpd.LSN(r.history.Snapshots[len(r.history.Snapshots)-1].Next)
}

// poll calls done until it returns true or an error.
func (r *run) poll(what string, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(r.ctx, patience)
	defer cancel()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if r.primary.hasExited() {
			return r.primary.blame("it ended with %q before %s", r.primary.cmd.ProcessState, what)
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return r.primary.blame("waited in vain for %s: %w", what, err)
		}
	}
}
