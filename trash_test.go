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
	"github.com/wpd-io/wpd/wal/logservice"
)

// pagedTrash lists one item at a time, and fails after the last.
type pagedTrash struct {
	served
	items []wpd.TrashItem
}

func (p pagedTrash) ListTrash(_ context.Context, r logservice.TrashListing) ([]api.TrashItem, error) {
	i := slices.IndexFunc(p.items, func(item wpd.TrashItem) bool { return item.ID > r.After && item.Name == r.Prefix })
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
