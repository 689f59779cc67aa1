package node

import (
	"log/slog"

	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/wal/logservice"
)

// clientService is what the client of a node calls.
type clientService struct {
	*router.Router
	*collector
	logservice.Tokens
	logservice.Transactions
	cursorCalls
	logservice.Subscriptions
}

type cursorCalls = logservice.Cursors // as a field named Cursors, it would hide its own method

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
