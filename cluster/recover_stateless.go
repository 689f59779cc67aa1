package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/wpd-io/wpd/cluster/internal/raftlog"
	"github.com/wpd-io/wpd/cluster/internal/raftstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/checkpoint"
	"github.com/wpd-io/wpd/internal/storage/metalog"
)

// staleBasesMax is how often a recovery chooses its base again because collection has overtaken it.
const staleBasesMax = 8

// openDir locks the data directory. A recovery to a stateless node needs none, and creates none.
func (r *Recovery) openDir(c Config) (err error) {
	if r.config.Stateless {
		if c.Dir == "" {
			r.stores = raftstore.InMemory()
			return nil
		}
		if _, err := os.Stat(c.Dir); err != nil {
			return &DataDirError{Dir: c.Dir, Reason: "can't be opened", Err: err}
		}
	}
	if r.config.DryRun {
		return r.openDirUnchanged(c)
	}
	if r.dir, err = openDataDir(c.Dir); err != nil {
		return err
	}
	r.stores, err = openStores(r.dir, false, raftlog.New(c.Logger))
	return err
}

// chooseBase sets the metadata that the recovery starts from: the newest stored state, continued
// by the records of a stateless node.
func (r *Recovery) chooseBase(ctx context.Context) error {
	for tries := 1; ; tries++ {
		if err := r.chooseState(ctx); err != nil {
			return err
		}
		err := r.continueBase(ctx)
		if !errors.Is(err, checkpoint.ErrStale) {
			return err
		}
		if tries == staleBasesMax { // no collector is that fast, so the newer checkpoints are unreadable
			r.damage = err
			return nil
		}
	}
}

// continueBase applies the records that follow the base, up to the first one that is missing or damaged.
func (r *Recovery) continueBase(ctx context.Context) (err error) {
	r.damage = nil
	r.hasRecords, err = metalog.InUse(ctx, r.config.Bucket, r.state.Cluster().Incarnation)
	if err != nil || !r.hasRecords {
		return err
	}
	state := fsm.NewPacked()
	if r.base != baseNone {
		if state, err = copyOf(r.state); err != nil {
			return err
		}
	}
	from := state.AppliedIndex()
	switch err := metalog.Continue(ctx, r.config.Bucket, state); {
	case errs.Damaged(err):
		r.damage = err
	case err != nil:
		return err
	}
	if id := state.Cluster().ID; id != r.me.cluster && !id.IsZero() {
		return &BucketError{Key: metalog.Prefix, Reason: fmt.Sprintf("belongs to cluster %s, and the bucket to cluster %s", id, r.me.cluster)}
	}
	usable := state.AppliedIndex() > from || r.base == baseCheckpoint
	if usable {
		r.state = state.Unpacked()
		r.base = baseRecords
		r.why = "a stateless node keeps its metadata in the bucket"
	}
	return nil
}

func copyOf(s *fsm.State) (*fsm.State, error) {
	var b bytes.Buffer
	if err := s.Snapshot(&b); err != nil {
		return nil, err
	}
	return fsm.RestorePacked(&b)
}

// keepName gives the new node the name of the stateless node that it continues, unless it has one.
func (r *Recovery) keepName() {
	named := r.config.Name != "" || r.was.Name != ""
	continues := r.hasRecords || r.config.Convert
	if n := metalog.NodeOf(r.state); n != nil && continues && !named {
		r.me.Name = n.Name
		r.me.Identity = newIdentity(n.Name)
	}
}

// fenceRecords ends the instance that writes the base's records, and continues the base up to the
// fence. It must follow the claim of the incarnation. An instance that fences later, or that has
// no record yet, checks the incarnation after its fence and sees the claim.
//
// Damage can hide the end of the log. No fence is placed then, and a running instance stops as a
// node with a data directory does, when it next looks for a recovery.
func (r *Recovery) fenceRecords(ctx context.Context) error {
	if !r.hasRecords {
		return nil
	}
	incarnation := r.state.Cluster().Incarnation
	_, unfenced := metalog.Fence(ctx, r.config.Bucket, r.boot.nonce, func(s *fsm.State) (metalog.Claim, error) {
		if have := s.Cluster().Incarnation; have != incarnation {
			return metalog.Claim{}, &BaseError{Reason: fmt.Sprintf("the bucket's newest metadata are of incarnation %d, not %d", have, incarnation)}
		}
		return metalog.Claim{Cluster: r.me.cluster, Commands: []*fsmpb.Command{fsm.NewBeginCollection()}}, nil
	})
	if unfenced != nil && !errs.Damaged(unfenced) && !errs.Has[*BaseError](unfenced) {
		return unfenced
	}
	if err := r.chooseBase(ctx); err != nil {
		return err
	}
	r.damage = cmp.Or(r.damage, unfenced)
	return nil
}

// writeStateless stores the metadata from which a stateless node starts.
//
// Older releases must not recover this bucket. They fall back to the second-newest checkpoint if
// they cannot read the newest, so it writes two. They go on without any checkpoint unless the bucket has the guard.
func (r *Recovery) writeStateless(ctx context.Context, state *fsm.State) error {
	if err := checkpoint.WriteGuard(ctx, r.config.Bucket, r.me.cluster); err != nil {
		return err
	}
	if _, err := checkpoint.Write(ctx, r.config.Bucket, state); err != nil {
		return err
	}
	res, err := state.Apply(state.AppliedIndex()+1, fsm.NewBeginCollection())
	if err := cmp.Or(err, res.Err); err != nil {
		return err
	}
	_, err = checkpoint.Write(ctx, r.config.Bucket, state)
	return err
}
