package connect

import (
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/overlay"
)

func TestOverlayNeverWritesBelow(t *testing.T) {
	ctx, below := t.Context(), blobtest.NewMem()
	below.Put("b", []byte("old"))
	below.Put("d", []byte("old"))
	b := withChangesInMemory(ctx, blobstore.New(below, blobstore.Options{}), overlay.Options{KeepBelow: true})
	for _, key := range []string{"a", "c", "e"} {
		require.NoError(t, b.Create(ctx, key, []byte("new")))
	}
	require.ErrorIs(t, b.Create(ctx, "b", []byte("new")), fs.ErrExist)
	require.NoError(t, b.Delete(ctx, "d"))
	var all []string
	for _, key := range []string{"a", "b", "c", "d", "e"} {
		data, _, err := b.ReadRange(ctx, key, 0, 10)
		require.NoError(t, err)
		all = append(all, key+"="+string(data))
	}
	require.Equal(t, []string{"a=new", "b=old", "c=new", "d=old", "e=new"}, all)
	require.Equal(t, []string{"b", "d"}, below.Keys(""))
}
