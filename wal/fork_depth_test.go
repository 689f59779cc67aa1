package wal_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func TestForkDepthIsLimited(t *testing.T) {
	const limit = 256
	inGroup(t, func(g *group) {
		a, ctx := g.node("a"), g.Context()
		var all []string
		put := func(id fragment.LogID) (tail fragment.LSN) {
			all = append(all, fmt.Sprint(len(all)))
			a.send(id, batch(a.producer(id, ""), 1, all[len(all)-1])).at(fragment.LSN(len(all)))
			return fragment.LSN(len(all) + 1)
		}
		id := g.create("0", api.LogConfig{})
		for i := range limit {
			put(id)
			info, err := a.Fork(ctx, api.ForkRequest{Source: id, Name: fmt.Sprint(i + 1)})
			require.NoError(g, err)
			id = info.ID
		}
		tail := put(id)
		_, err := a.Fork(ctx, api.ForkRequest{Source: id, Name: "refused"})
		var over *api.LimitError
		require.ErrorAs(g, err, &over)
		require.Equal(g, []uint64{limit, limit + 1}, []uint64{over.Limit, over.Value})
		_, err = a.Fork(ctx, api.ForkRequest{Source: id, Name: "lower", At: tail - 1})
		require.NoError(g, err)

		// The command as a version without the limit proposed it.
		create := fsm.NewCreateLog("deeper", fsm.LogConfig{EntryBytesMax: 1 << 20}, 1).GetCreateLog()
		deeper := g.meta.must(g, fsm.NewForkLog(create, id, tail, 0)).Log.ID
		put(deeper)
		require.Equal(g, all, g.contents(deeper))

		require.NoError(g, a.Trim(ctx, logservice.Trim{Log: deeper, Before: 3}))
		_, err = a.Fork(ctx, api.ForkRequest{Source: deeper, Name: "trimmed"})
		require.NoError(g, err)
	}, "a")
}

func TestDepthOfRestoresIsLimited(t *testing.T) {
	const limit = 512
	inGroup(t, func(g *group) {
		a, ctx := g.node("a"), g.Context()
		require.NoError(g, a.Trash().SetTrashWindow(ctx, time.Hour))
		id := g.create("a", api.LogConfig{})
		undo := func() (warnings string) {
			require.NoError(g, a.Delete(ctx, logservice.Delete{Log: id}))
			restored, err := a.Trash().RestoreTrash(ctx, api.TrashRestore{Name: "a"})
			require.NoError(g, err)
			id, err = a.Lookup(ctx, "a")
			require.NoError(g, err)
			return fmt.Sprint(restored.Warnings)
		}
		var all []string
		for depth := 1; depth < limit; depth++ {
			all = append(all, fmt.Sprint(depth))
			a.send(id, batch(a.producer(id, ""), 1, fmt.Sprint(depth))).at(fragment.LSN(depth))
			require.Equal(g, depth >= limit/2, strings.Contains(undo(), "At 512 it takes no new entries"), depth)
		}
		all = append(all, "last")
		a.send(id, batch(a.producer(id, ""), 1, "last")).at(limit)
		for range 2 {
			require.Contains(g, undo(), "512 earlier logs, so it takes no new entries")
			refused := a.send(id, batch(a.producer(id, ""), 1, "refused"))
			refused.is(api.ErrInvalid)
			require.ErrorContains(g, refused.err, "trim its oldest entries")
		}
		require.Equal(g, all, g.contents(id))

		require.NoError(g, a.Trim(ctx, logservice.Trim{Log: id, Before: 2}))
		a.send(id, batch(a.producer(id, ""), 1, "taken")).at(limit + 1)
	}, "a")
}
