package node

import (
	"context"
	"log/slog"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/wal/api"
)

// clientService is what the client of a node calls.
type clientService struct {
	*router.Router
	*collector
	logservice.Tokens
	api.Transactions
	cursorCalls
}

type cursorCalls = api.Cursors // as a field named Cursors, it would hide its own method

var _ logservice.Service = clientService{}

// Embedded implements logservice.Service.
func (s clientService) Embedded() logservice.Embedded { return s }

// ClientLogger implements logservice.Embedded.
func (s clientService) ClientLogger() *slog.Logger {
	if logger := s.n.cfg.Logger; logger != noLogger {
		return logger
	}
	return slog.Default()
}

// ClusterID implements logservice.Service.
func (s clientService) ClusterID() string { return s.n.member.ClusterID().String() }

// CommitCursorFrom implements logservice.Cursors. The client ends with its node, and so knows only one incarnation.
func (s clientService) CommitCursorFrom(ctx context.Context, log fragment.LogID, name string, epoch uint64, next fragment.LSN, _ uint64) (api.Cursor, error) {
	return s.CommitCursor(ctx, log, name, epoch, next)
}
