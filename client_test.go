package wpd_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// losingCreates is a service whose first creations fail, as if the log was created and deleted meanwhile.
type losingCreates struct {
	*model
	left  int
	stale fragment.LogID // what the next Lookup returns, as a node that lags would; 0: the truth
}

func (s *losingCreates) Lookup(ctx context.Context, name string) (logservice.Found, error) {
	if id := s.stale; id != 0 {
		s.stale = 0
		return logservice.Found{ID: id}, nil
	}
	return s.model.Lookup(ctx, name)
}

func (s *losingCreates) Create(ctx context.Context, name string, c api.LogConfig) (api.LogInfo, error) {
	if s.left > 0 {
		s.left--
		return api.LogInfo{}, api.ErrExists
	}
	return s.model.Create(ctx, name, c)
}

func TestCreateOrOpenAgainstDeletions(t *testing.T) {
	s := &losingCreates{model: newModel(), left: 3}
	client := wpd.NewClient(s, s.close)
	defer client.Close()
	log, err := client.CreateOrOpen(t.Context(), "log", wpd.LogConfig{})
	require.NoError(t, err)
	require.Equal(t, fragment.LogID(1), log.ID())

	require.NoError(t, client.Delete(t.Context(), "log"))
	s.stale = log.ID()
	log, err = client.CreateOrOpen(t.Context(), "log", wpd.LogConfig{})
	require.NoError(t, err)
	require.Equal(t, fragment.LogID(2), log.ID())

	s.left = 1000
	_, err = client.CreateOrOpen(t.Context(), "topic", wpd.LogConfig{})
	require.ErrorIs(t, err, wpd.ErrExists)
}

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
