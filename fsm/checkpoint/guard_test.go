package checkpoint_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

func TestDamagedGuardBlocksNoWrite(t *testing.T) {
	mem, cluster := blobtest.NewMem(), fragment.ClusterID{1}
	store := blobstore.New(mem, blobstore.Options{})
	require.NoError(t, checkpoint.WriteGuard(t.Context(), store, cluster))
	keys := mem.Keys("")
	intact, _ := mem.Object(keys[0])
	mem.Put(keys[0], []byte("damaged"))
	require.True(t, mem.Lose(keys[1]))

	withoutDelete := struct{ checkpoint.Store }{store}
	require.NoError(t, checkpoint.WriteGuard(t.Context(), withoutDelete, cluster))
	require.Equal(t, keys, mem.Keys(""))

	require.NoError(t, checkpoint.WriteGuard(t.Context(), store, cluster))
	replaced, _ := mem.Object(keys[0])
	require.Equal(t, intact, replaced)
}
