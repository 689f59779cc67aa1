package wpd_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// pagedTrash lists one item at a time, and fails after the last.
type pagedTrash struct {
	served
	api.Trash
	items []wpd.TrashItem
}

func (p pagedTrash) ListTrash(_ context.Context, prefix string, after uint64) ([]api.TrashItem, error) {
	i := slices.IndexFunc(p.items, func(item wpd.TrashItem) bool { return item.ID > after && item.Name == prefix })
	if i < 0 {
		return nil, api.ErrNotAllowed
	}
	return p.items[i : i+1], nil
}

func TestTrashListsAllPagesAndEndsAfterAnError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newModel()
		service := pagedTrash{served: served{m}, items: []wpd.TrashItem{{ID: 3, Name: "a"}, {ID: 4, Name: "b"}, {ID: 9, Name: "a"}}}
		dialled, done := m.dialServed(t, &testcluster.Network{}, service)
		defer done()
		for _, c := range []*wpd.Client{wpd.NewClient(service), dialled} {
			var ids []uint64
			var failed error
			for item, err := range c.Trash(t.Context(), "a") {
				ids = append(ids, item.ID)
				failed = errors.Join(failed, err)
			}
			require.Equal(t, []uint64{3, 9, 0}, ids)
			require.ErrorIs(t, failed, wpd.ErrNotAllowed)
		}
	})
}

func TestTrashAtAnOlderServer(t *testing.T) {
	inWorldOf(t, "remote", func(t *testing.T, w *world) {
		ctx := t.Context()
		errs := map[string]error{"SetTrashWindow": w.client.SetTrashWindow(ctx, 0), "Trash": nil}
		for _, err := range w.client.Trash(ctx, "") {
			errs["Trash"] = err
		}
		_, errs["TrashWindow"] = w.client.TrashWindow(ctx)
		_, errs["RestoreTrash"] = w.client.RestoreTrash(ctx, wpd.TrashRestore{Name: "log"})
		_, errs["PurgeTrash"] = w.client.PurgeTrash(ctx, "log", 0)
		_, errs["EmptyTrash"] = w.client.EmptyTrash(ctx)
		for call, err := range errs {
			require.ErrorIs(t, err, wpd.ErrInvalid, call)
			require.ErrorContains(t, err, "earlier release", call)
		}
	})
}
