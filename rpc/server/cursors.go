package server

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

// cursorService is wpd.log.v1.CursorService.
type cursorService struct {
	logv1.UnimplementedCursorServiceServer
	s       *Server
	cursors logservice.Cursors
}

func (x *cursorService) OpenCursor(ctx context.Context, r *logv1.OpenCursorRequest) (*logv1.OpenCursorResponse, error) {
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(r))
	if err != nil {
		return nil, err
	}
	start, err := rpc.CursorStartFrom(r.GetStart())
	if err != nil {
		return nil, err
	}
	c, err := x.cursors.OpenCursor(ctx, log, r.GetName(), start)
	return &logv1.OpenCursorResponse{Cursor: rpc.CursorTo(c)}, err
}

func (x *cursorService) CommitCursor(ctx context.Context, r *logv1.CommitCursorRequest) (*logv1.CommitCursorResponse, error) {
	target := targetOf(r)
	target.Incarnation = r.GetIncarnation()
	target.Next = fragment.LSN(r.GetNextLsn())
	log, err := logcall.Resolve(ctx, x.s.logs, target)
	if err != nil {
		return nil, err
	}
	c, err := x.cursors.CommitCursor(ctx, logservice.Commit{Log: log, Name: r.GetName(), Epoch: r.GetEpoch(), Next: target.Next})
	return &logv1.CommitCursorResponse{Cursor: rpc.CursorTo(c)}, err
}

func (x *cursorService) SetCursor(ctx context.Context, r *logv1.SetCursorRequest) (*logv1.SetCursorResponse, error) {
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(r))
	if err != nil {
		return nil, err
	}
	to, err := rpc.CursorStartFrom(r.GetTo())
	if err != nil {
		return nil, err
	}
	c, err := x.cursors.SetCursor(ctx, log, r.GetName(), to, r.Hold)
	return &logv1.SetCursorResponse{Cursor: rpc.CursorTo(c)}, err
}

func (x *cursorService) DeleteCursor(ctx context.Context, r *logv1.DeleteCursorRequest) (*logv1.DeleteCursorResponse, error) {
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(r))
	if err != nil {
		return nil, err
	}
	return &logv1.DeleteCursorResponse{}, x.cursors.DeleteCursor(ctx, log, r.GetName())
}

func (x *cursorService) GetCursor(ctx context.Context, r *logv1.GetCursorRequest) (*logv1.GetCursorResponse, error) {
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(r))
	if err != nil {
		return nil, err
	}
	c, err := x.cursors.Cursor(ctx, log, r.GetName())
	return &logv1.GetCursorResponse{Cursor: rpc.CursorTo(c)}, err
}

func (x *cursorService) ListCursors(ctx context.Context, r *logv1.ListCursorsRequest) (*logv1.ListCursorsResponse, error) {
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(r))
	if err != nil {
		return nil, err
	}
	all, err := x.cursors.Cursors(ctx, log, r.GetAfter(), page(r.GetLimit()))
	answer := &logv1.ListCursorsResponse{}
	for _, c := range all {
		answer.Cursors = append(answer.Cursors, rpc.CursorTo(c))
	}
	return answer, err
}
