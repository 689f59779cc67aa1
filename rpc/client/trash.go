package client

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func trashOf(c *conn) logv1.TrashServiceClient { return logv1.NewTrashServiceClient(c.ClientConn) }

// TrashWindow implements logservice.Trash.
func (s *Service) TrashWindow(ctx context.Context) (time.Duration, error) {
	a, err := ask(ctx, s.pool, idempotent, &logv1.GetTrashWindowRequest{}, trashOf, logv1.TrashServiceClient.GetTrashWindow)
	return time.Duration(a.GetWindowMicros()) * time.Microsecond, err
}

// SetTrashWindow implements logservice.Trash.
func (s *Service) SetTrashWindow(ctx context.Context, window time.Duration) error {
	q := &logv1.SetTrashWindowRequest{WindowMicros: window.Microseconds()}
	if window != 0 && q.WindowMicros == 0 { // it must be refused, and not turn the trash off
		q.WindowMicros = 1
	}
	_, err := ask(ctx, s.pool, overwriting, q, trashOf, logv1.TrashServiceClient.SetTrashWindow)
	return err
}

// ListTrash implements logservice.Trash.
func (s *Service) ListTrash(ctx context.Context, r logservice.TrashListing) (page []api.TrashItem, _ error) {
	q := &logv1.ListTrashRequest{Prefix: r.Prefix, After: r.After, AllowStale: r.AllowStale}
	a, err := ask(ctx, s.pool, listing, q, trashOf, logv1.TrashServiceClient.ListTrash)
	for _, m := range a.GetItems() {
		page = append(page, rpc.TrashItemFrom(m))
	}
	return page, err
}

// RestoreTrash implements logservice.Trash.
func (s *Service) RestoreTrash(ctx context.Context, r api.TrashRestore) (api.TrashRestored, error) {
	q := &logv1.RestoreTrashRequest{Name: r.Name, Id: r.ID, NewName: r.As}
	a, err := ask(ctx, s.pool, nonIdempotent, q, trashOf, logv1.TrashServiceClient.RestoreTrash)
	if err != nil {
		return api.TrashRestored{}, err
	}
	restored := api.TrashRestored{
		Item: rpc.TrashItemFrom(a.GetItem()), Name: a.GetName(), Groups: int(a.GetGroups()), Cursors: int(a.GetCursors()), Warnings: a.GetWarnings(),
	}
	for _, tail := range a.GetTailLsns() {
		restored.Tails = append(restored.Tails, fragment.LSN(tail))
	}
	return restored, nil
}

// PurgeTrash implements logservice.Trash.
func (s *Service) PurgeTrash(ctx context.Context, name string, id uint64) (int, error) {
	a, err := ask(ctx, s.pool, nonIdempotent, &logv1.PurgeTrashRequest{Name: name, Id: id}, trashOf, logv1.TrashServiceClient.PurgeTrash)
	return int(a.GetItems()), err
}

// EmptyTrash implements logservice.Trash.
func (s *Service) EmptyTrash(ctx context.Context) (int, error) {
	a, err := ask(ctx, s.pool, nonIdempotent, &logv1.EmptyTrashRequest{}, trashOf, logv1.TrashServiceClient.EmptyTrash)
	return int(a.GetItems()), err
}
