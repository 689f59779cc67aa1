package client

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func cursorsOf(c *conn) logv1.CursorServiceClient { return logv1.NewCursorServiceClient(c.ClientConn) }

// OpenCursor implements logservice.Cursors.
func (s *Service) OpenCursor(ctx context.Context, log fragment.LogID, name string, start api.CursorStart) (api.Cursor, error) {
	q := &logv1.OpenCursorRequest{LogId: uint64(log), Name: name, Start: rpc.CursorStartTo(start)}
	a, err := ask(ctx, s.pool, overwriting, q, cursorsOf, logv1.CursorServiceClient.OpenCursor)
	return rpc.CursorFrom(a.GetCursor()), err
}

// CommitCursor implements logservice.Cursors.
func (s *Service) CommitCursor(ctx context.Context, r logservice.Commit) (api.Cursor, error) {
	q := &logv1.CommitCursorRequest{LogId: uint64(r.Log), Name: r.Name, Epoch: r.Epoch, NextLsn: uint64(r.Next), Incarnation: r.Incarnation}
	a, err := ask(ctx, s.pool, idempotent, q, cursorsOf, logv1.CursorServiceClient.CommitCursor)
	return rpc.CursorFrom(a.GetCursor()), err
}

// SetCursor implements logservice.Cursors. It is not repeated after a broken connection, because a
// second call might undo the commits of a reader that came after the first.
func (s *Service) SetCursor(ctx context.Context, log fragment.LogID, name string, to api.CursorStart, hold *bool) (api.Cursor, error) {
	q := &logv1.SetCursorRequest{LogId: uint64(log), Name: name, To: rpc.CursorStartTo(to), Hold: hold}
	a, err := ask(ctx, s.pool, nonIdempotent, q, cursorsOf, logv1.CursorServiceClient.SetCursor)
	return rpc.CursorFrom(a.GetCursor()), err
}

// DeleteCursor implements logservice.Cursors.
func (s *Service) DeleteCursor(ctx context.Context, log fragment.LogID, name string) error {
	_, err := ask(ctx, s.pool, nonIdempotent, &logv1.DeleteCursorRequest{LogId: uint64(log), Name: name}, cursorsOf, logv1.CursorServiceClient.DeleteCursor)
	return err
}

// Cursor implements logservice.Cursors.
func (s *Service) Cursor(ctx context.Context, log fragment.LogID, name string) (api.Cursor, error) {
	a, err := ask(ctx, s.pool, idempotent, &logv1.GetCursorRequest{LogId: uint64(log), Name: name}, cursorsOf, logv1.CursorServiceClient.GetCursor)
	return rpc.CursorFrom(a.GetCursor()), err
}

// Cursors implements logservice.Cursors.
func (s *Service) Cursors(ctx context.Context, log fragment.LogID, after string, limit int) (all []api.Cursor, err error) {
	q := &logv1.ListCursorsRequest{LogId: uint64(log), After: after, Limit: uint32(min(max(limit, 0), rpc.PageMax))}
	a, err := ask(ctx, s.pool, idempotent, q, cursorsOf, logv1.CursorServiceClient.ListCursors)
	for _, m := range a.GetCursors() {
		all = append(all, rpc.CursorFrom(m))
	}
	return all, err
}
