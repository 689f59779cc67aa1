package base

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

var (
	ourCluster      = fragment.ClusterID{1}
	errOtherCluster = errors.New("another cluster")
)

// noObjects is an empty store. An overlay on it is a bucket in memory.
type noObjects struct{}

func (noObjects) ReadRange(context.Context, string, int64, int64) ([]byte, int64, error) {
	return nil, 0, fs.ErrNotExist
}

func (noObjects) List(context.Context, string, string) iter.Seq2[string, error] {
	return func(func(string, error) bool) {}
}

func newBase() (*Base, *overlay.Store) {
	bucket := overlay.New(noObjects{}, overlay.Options{})
	return &Base{Sources: Sources{
		Bucket: bucket, Cluster: ourCluster,
		OtherCluster: func(string, fragment.ClusterID) error { return errOtherCluster },
	}}, bucket
}

func createLog(index uint64) *fsmpb.Command {
	return fsm.NewCreateLog(fmt.Sprint("log", index), fsm.LogConfig{EntryBytesMax: 1}, 0)
}

// stateAt returns the metadata of our cluster at a Raft index, or nil for 0.
func stateAt(t *testing.T, index uint64) *fsm.State {
	if index == 0 {
		return nil
	}
	s := fsm.New()
	c := fsm.NewInitCluster(ourCluster, fsm.LevelServed)
	for i := uint64(1); i <= index; i++ {
		r, err := s.Apply(i, c)
		require.NoError(t, errors.Join(err, r.Err))
		c = createLog(i + 1)
	}
	return s
}

func writeCheckpoint(t *testing.T, store checkpoint.Store, index uint64) checkpoint.ID {
	if index == 0 {
		return checkpoint.ID{}
	}
	id, err := checkpoint.Write(t.Context(), store, stateAt(t, index))
	require.NoError(t, err)
	return id
}

func TestChooseTakesTheNewestCommittedMetadata(t *testing.T) {
	// The numbers are Raft indexes. 0: there is no such source.
	for name, c := range map[string]struct {
		saved, local, committed, checkpoint, interim, backup uint64
		diverged                                             bool // the data directory's Raft log
		want                                                 string
		index                                                uint64
	}{
		"nothing":                      {want: None, index: 1},
		"only a checkpoint":            {checkpoint: 3, want: Checkpoint, index: 3},
		"a snapshot and a directory":   {saved: 2, local: 4, committed: 4, want: Snapshot, index: 2},
		"an older snapshot":            {saved: 2, checkpoint: 3, want: Checkpoint, index: 3},
		"an equal snapshot":            {saved: 3, checkpoint: 3, want: Checkpoint, index: 3},
		"a newer snapshot":             {saved: 4, checkpoint: 3, want: Snapshot, index: 4},
		"a Raft log that continues":    {local: 5, committed: 2, checkpoint: 3, want: Directory, index: 5},
		"a Raft log that has diverged": {local: 5, committed: 2, checkpoint: 3, diverged: true, want: Checkpoint, index: 3},
		"a newer interim checkpoint":   {checkpoint: 3, interim: 4, want: Checkpoint, index: 4},
		"an older interim checkpoint":  {checkpoint: 3, interim: 2, want: Checkpoint, index: 3},
		"a newer backup":               {checkpoint: 3, interim: 4, backup: 5, want: Checkpoint, index: 5},
	} {
		t.Run(name, func(t *testing.T) {
			b, bucket := newBase()
			b.Saved = stateAt(t, c.saved)
			b.Local = stateAt(t, c.local)
			b.LocalCommitted = checkpoint.ID{Incarnation: 1, Index: c.committed}
			b.Backup = stateAt(t, c.backup)
			b.LeadsTo = func(*fsm.State) (bool, error) { return !c.diverged, nil }
			writeCheckpoint(t, bucket, c.checkpoint)
			writeCheckpoint(t, checkpoint.Interim(bucket), c.interim)

			require.NoError(t, b.Choose(t.Context()))
			require.Equal(t, c.want, b.Name, b.Why)
			require.Equal(t, c.index, b.State.AppliedIndex(), b.Why)
			require.False(t, b.Unproven)
		})
	}
}

func TestChooseRefusesAnotherClustersCheckpoint(t *testing.T) {
	b, bucket := newBase()
	b.Cluster = fragment.ClusterID{2}
	writeCheckpoint(t, bucket, 3)
	require.ErrorIs(t, b.Choose(t.Context()), errOtherCluster)
}

func TestChooseSkipsADamagedCheckpoint(t *testing.T) {
	b, bucket := newBase()
	writeCheckpoint(t, bucket, 3)
	newest := writeCheckpoint(t, bucket, 4)
	require.NoError(t, bucket.Delete(t.Context(), newest.Key()))
	require.NoError(t, bucket.Create(t.Context(), newest.Key(), []byte("damaged")))

	require.NoError(t, b.Choose(t.Context()))
	require.EqualValues(t, 3, b.State.AppliedIndex())
	require.Contains(t, b.Why, "skipped")
}

func TestACollectedBucketNeedsACheckpointAsProof(t *testing.T) {
	b, bucket := newBase()
	b.Saved = stateAt(t, 2)
	require.NoError(t, checkpoint.WriteGuard(t.Context(), bucket, ourCluster))
	require.NoError(t, b.Choose(t.Context()))
	require.True(t, b.Unproven)

	id := writeCheckpoint(t, bucket, 3)
	require.NoError(t, bucket.Delete(t.Context(), id.Key()))
	require.NoError(t, b.Choose(t.Context()))
	require.False(t, b.Unproven, "the parts are enough")
	require.EqualValues(t, 3, b.State.AppliedIndex())
}

func TestRecordsContinueTheBaseUpToTheFence(t *testing.T) {
	ctx := t.Context()
	b, bucket := newBase()
	require.NoError(t, b.WriteStateless(ctx, stateAt(t, 2)))
	stored, err := checkpoint.List(ctx, bucket)
	require.NoError(t, err)
	require.Equal(t, []checkpoint.ID{{Incarnation: 1, Index: 2}, {Incarnation: 1, Index: 3}}, stored)
	addRecord := func(instance byte) {
		_, err := metalog.Fence(ctx, bucket, fragment.Nonce{instance}, func(s *fsm.State) (metalog.Claim, error) {
			return metalog.Claim{Cluster: ourCluster, Commands: []*fsmpb.Command{createLog(s.AppliedIndex() + 1)}}, nil
		})
		require.NoError(t, err)
	}

	addRecord(1)
	require.NoError(t, b.Choose(ctx))
	require.Equal(t, Records, b.Name)
	require.EqualValues(t, 4, b.State.AppliedIndex())

	addRecord(2)
	require.NoError(t, b.FenceRecords(ctx, fragment.Nonce{3}))
	require.NoError(t, b.Damage)
	require.EqualValues(t, 6, b.State.AppliedIndex())
	_, found := b.State.LogByName("log5")
	require.True(t, found, "a record that came after the first choice")
}
