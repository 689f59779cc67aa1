package base

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// continueBase applies the records that follow the base, up to the first one that is missing or damaged.
func (b *Base) continueBase(ctx context.Context) (err error) {
	b.Damage = nil
	b.HasRecords, err = metalog.InUse(ctx, b.Bucket, b.State.Cluster().Incarnation)
	if err != nil || !b.HasRecords {
		return err
	}
	state := fsm.New()
	if b.Name != None {
		if state, err = copyOf(b.State); err != nil {
			return err
		}
	}
	from := state.AppliedIndex()
	switch err := metalog.Continue(ctx, b.Bucket, state); {
	case errs.Damaged(err):
		b.Damage = err
	case err != nil:
		return err
	}
	if id := state.Cluster().ID; id != b.Cluster && !id.IsZero() {
		return b.OtherCluster(metalog.Prefix, id)
	}
	usable := state.AppliedIndex() > from || b.Name == Checkpoint
	if usable {
		b.State = state
		b.Name = Records
		b.Why = "a stateless node keeps its metadata in the bucket"
	}
	return nil
}

func copyOf(s *fsm.State) (*fsm.State, error) {
	var b bytes.Buffer
	if err := s.Snapshot(&b); err != nil {
		return nil, err
	}
	return fsm.Restore(&b, nil)
}

// FenceRecords ends the instance that writes the base's records, and continues the base up to the
// fence. It must follow the claim of the incarnation. An instance that fences later, or that has
// no record yet, checks the incarnation after its fence and sees the claim.
//
// Damage can hide the end of the log. No fence is placed then, and a running instance stops as a
// node with a data directory does, when it next looks for a recovery.
func (b *Base) FenceRecords(ctx context.Context, nonce fragment.Nonce) error {
	if !b.HasRecords {
		return nil
	}
	incarnation := b.State.Cluster().Incarnation
	_, unfenced := metalog.Fence(ctx, b.Bucket, nonce, func(s *fsm.State) (metalog.Claim, error) {
		if have := s.Cluster().Incarnation; have != incarnation {
			return metalog.Claim{}, &Error{Reason: fmt.Sprintf("the bucket's newest metadata are of incarnation %d, not %d", have, incarnation)}
		}
		return metalog.Claim{Cluster: b.Cluster, Commands: []*fsmpb.Command{fsm.NewBeginCollection()}}, nil
	})
	if unfenced != nil && !errs.Damaged(unfenced) && !errs.Has[*Error](unfenced) {
		return unfenced
	}
	if err := b.Choose(ctx); err != nil {
		return err
	}
	b.Damage = cmp.Or(b.Damage, unfenced)
	return nil
}

// WriteStateless stores the metadata from which a stateless node starts.
//
// Older releases must not recover this bucket. They fall back to the second-newest checkpoint if
// they cannot read the newest, so it writes two. They go on without any checkpoint unless the bucket has the guard.
func (b *Base) WriteStateless(ctx context.Context, state *fsm.State) error {
	if err := checkpoint.WriteGuard(ctx, b.Bucket, b.Cluster); err != nil {
		return err
	}
	if _, err := checkpoint.Write(ctx, b.Bucket, state); err != nil {
		return err
	}
	res, err := state.Apply(state.AppliedIndex()+1, fsm.NewBeginCollection())
	if err := cmp.Or(err, res.Err); err != nil {
		return err
	}
	_, err = checkpoint.Write(ctx, b.Bucket, state)
	return err
}
