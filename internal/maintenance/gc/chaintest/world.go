// Package chaintest builds chains for the tests of compaction and collection: a real state
// machine and a real segment writer on a store in memory, without Raft or a node.
package chaintest

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment"
)

// Epoch is that of a World's only chain.
const Epoch fragment.Epoch = 1

const node = "n1-a"

// World is one node's metadata and chain. It implements the Meta of packages compact and gc.
type World struct {
	Mem    *blobtest.Mem
	Faults *blobtest.Faults
	Store  *blobstore.Bucket
	// BeforePropose, if set, sees each command first; its error refuses the command.
	BeforePropose func(*fsmpb.Command) error

	t       testing.TB
	chain   segment.Chain
	writer  *segment.Writer
	flowing atomic.Bool // the writer may start a fragment
	batches map[fragment.LogID][]fragment.Batch

	mu      sync.Mutex
	state   *fsm.State
	changed chan struct{}
}

// New returns a world with one open chain and no logs.
func New(t testing.TB) *World {
	w := &World{t: t, Mem: blobtest.NewMem(), state: fsm.New(), changed: make(chan struct{}), batches: make(map[fragment.LogID][]fragment.Batch)}
	w.Faults = blobtest.NewFaults(w.Mem)
	w.Store = blobstore.New(w.Faults, blobstore.Options{HedgePercent: -1}) // as the background view of a node
	w.chain = segment.Chain{Cluster: fragment.ClusterID{1}, Incarnation: 1, Epoch: Epoch, Node: node, Boot: 1, Window: 4}
	w.Must(fsm.NewInitCluster(w.chain.Cluster, fsm.FeatureLevel))
	w.Must(fsm.NewRegisterBoot(fsm.Node{Identity: node, Name: "n1", Boot: 1, Feature: fsm.FeatureLevel}))
	w.Must(fsm.NewGrantChain(node, 1, fsm.Grant{Window: 4}))
	var err error
	w.writer, err = segment.Create(t.Context(), w.Store, w.chain, segment.Options{
		Lease: w.flowing.Load, CutAge: 1000 * time.Hour,
		Commit: func(ctx context.Context, c fragment.Cut) error {
			_, err := w.Propose(ctx, fsm.NewAddCut(Epoch, c))
			return err
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, w.writer.Close(context.Background())) })
	return w
}

// Propose applies a command, and checks the invariants of the state.
func (w *World) Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	return w.apply(ctx, c, true)
}

func (w *World) apply(ctx context.Context, c *fsmpb.Command, check bool) (fsm.Result, error) {
	if err := context.Cause(ctx); err != nil {
		return fsm.Result{}, err
	}
	if w.BeforePropose != nil {
		if err := w.BeforePropose(c); err != nil {
			return fsm.Result{}, err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w.t, err)
	if check {
		require.NoError(w.t, w.state.Check())
	}
	close(w.changed)
	w.changed = make(chan struct{})
	return r, r.Err
}

// Must proposes a command that must not be refused.
func (w *World) Must(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	r, err := w.Propose(context.Background(), c)
	require.NoError(w.t, err)
	return r
}

// prepare is Must for a command that tests repeat for each of many logs. A check of the state reads all logs, so
// outside the gate it is left to the next other command.
func (w *World) prepare(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	r, err := w.apply(context.Background(), c, testenv.Scale(false, true))
	require.NoError(w.t, err)
	return r
}

// View shows the state.
func (w *World) View(f func(*fsm.State)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.state)
}

// Changed is closed at the next command.
func (w *World) Changed() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changed
}

// Snapshot writes the state.
func (w *World) Snapshot(_ context.Context, to io.Writer) (err error) {
	w.View(func(s *fsm.State) { err = s.Snapshot(to) })
	return err
}

// FreezeApplied returns the state as it is now.
func (w *World) FreezeApplied() (f *fsm.Frozen, _ error) {
	w.View(func(s *fsm.State) { f = s.Freeze() })
	return f, nil
}

// Confirm has nothing to wait for.
func (w *World) Confirm(context.Context) error { return nil }

// CheckIncarnation fails once the bucket has a later incarnation.
func (w *World) CheckIncarnation(context.Context) error {
	if keys := w.Mem.Keys(fragment.IncarnationsPrefix()); len(keys) > 0 {
		return fmt.Errorf("the cluster goes on as %s", keys[0])
	}
	return nil
}

// Identity is that of the chain's writer.
func (w *World) Identity() string { return node }

// Leads is always true.
func (w *World) Leads() bool { return true }

// Chain returns what the metadata say of the chain.
func (w *World) Chain() (c *fsm.Chain) {
	w.View(func(s *fsm.State) { c, _ = s.Chain(Epoch) })
	return c
}
