package wal_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func TestRepeatedRestoreFinishesAnAttemptThatCommitsLate(t *testing.T) {
	isRestore := func(c *fsmpb.Command) bool { return c.GetRestoreTrash() != nil }
	inGroup(t, func(g *group) {
		a, ctx := g.node("a"), g.Context()
		require.NoError(g, a.Trash().SetTrashWindow(ctx, time.Hour))
		id := g.create("a", api.LogConfig{})
		a.send(id, batch(a.producer(id, ""), 1, "kept")).at(1)
		require.NoError(g, a.Delete(ctx, logservice.Delete{Log: id}))

		g.create("other", api.LogConfig{})
		_, err := a.Trash().RestoreTrash(ctx, api.TrashRestore{Name: "a", As: "other"})
		require.ErrorIs(g, err, api.ErrExists)

		request := api.TrashRestore{Name: "a", As: "b"}
		a.view.strikeFirst(1, late, isRestore)
		_, err = a.Trash().RestoreTrash(ctx, request)
		require.ErrorIs(g, err, api.ErrUncertain)

		released := 0
		a.view.strike(func(c *fsmpb.Command) trouble {
			if isRestore(c) {
				released += a.view.release()
			}
			return none
		})
		_, err = a.Trash().RestoreTrash(ctx, request)
		require.NoError(g, err)
		require.Equal(g, 1, released, "the first attempt came just before the second")

		restored, err := a.Lookup(ctx, "b")
		require.NoError(g, err)
		require.Equal(g, []string{"kept"}, g.contents(restored))
		items, err := a.Trash().ListTrash(ctx, logservice.TrashListing{})
		require.NoError(g, err)
		require.Empty(g, items)
	}, "a")
}
