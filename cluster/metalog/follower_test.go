package metalog_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

func follow(t *testing.T, mem *blobtest.Mem) (*metalog.Follower, *process) {
	p := connect(t, mem)
	var err error
	p.state, err = metalog.Load(t.Context(), p.store, nil)
	require.NoError(t, err)
	return metalog.NewFollower(p.store, p, p.state, time.Now(), func(context.Context) error { return nil }), p
}

func TestFollowerConfirmsAcrossCollection(t *testing.T) {
	mem := blobtest.NewMem()
	owner := started(t, mem, 1)
	follower, p := follow(t, mem)
	require.NoError(t, owner.createLog("a").Err)
	require.NoError(t, follower.Poll(t.Context()))
	require.Equal(t, []string{"a"}, logsOf(p.state))

	owner.collect("b")
	require.NoError(t, follower.Confirm(t.Context()))
	require.Equal(t, []string{"a", "b"}, logsOf(p.state))
}

func TestFollowerPassesDamageBehindACheckpoint(t *testing.T) {
	mem := blobtest.NewMem()
	started(t, mem, 1)
	follower, p := follow(t, mem)
	owner := started(t, mem, 2)
	fence := metalog.Key(checkpoint.Of(owner.state))
	require.NoError(t, owner.createLog("a").Err)
	mem.Put(fence, []byte("damaged"))
	require.ErrorIs(t, follower.Poll(t.Context()), fragment.ErrCorrupt)

	_, err := checkpoint.Write(t.Context(), checkpoint.Interim(owner.store), owner.state)
	require.NoError(t, err)
	require.NoError(t, follower.Poll(t.Context()))
	require.Equal(t, []string{"a"}, logsOf(p.state))
}

func TestFollowerTakesNoLostRecordForTheEnd(t *testing.T) {
	mem := blobtest.NewMem()
	owner := started(t, mem, 1)
	follower, p := follow(t, mem)
	require.NoError(t, owner.createLog("a").Err)
	lost := metalog.Key(checkpoint.Of(owner.state))
	require.NoError(t, owner.createLog("b").Err)
	require.True(t, mem.Lose(lost))
	require.ErrorContains(t, follower.Confirm(t.Context()), lost)
	require.ErrorIs(t, follower.Poll(t.Context()), fragment.ErrCorrupt)

	_, err := checkpoint.Write(t.Context(), checkpoint.Interim(owner.store), owner.state)
	require.NoError(t, err)
	require.NoError(t, follower.Poll(t.Context()))
	require.Equal(t, []string{"a", "b"}, logsOf(p.state))
}
