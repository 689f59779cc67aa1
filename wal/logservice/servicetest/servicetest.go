// Package servicetest has the base of the fakes of package logservice.
package servicetest

import (
	"context"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Stub is a logservice.Service and a logservice.Router for a fake to embed. Its state is that of a healthy node
// with ordinary logs. A call that the fake does not implement panics.
type Stub struct{ logservice.Service }

var _ logservice.Router = Stub{}

func (Stub) ClusterID() string                              { return "" }
func (Stub) Embedded() logservice.Embedded                  { return nil }
func (Stub) Imports() importing.Service                     { return nil }
func (Stub) Incarnation() uint64                            { return 0 }
func (Stub) Refusal() error                                 { return nil }
func (Stub) Explain(err error) error                        { return err }
func (Stub) Limits(fragment.LogID) (fragment.Limits, error) { return fragment.Limits{}, nil }
func (Stub) MayBeImporting(fragment.LogID) bool             { return false }
func (Stub) WantsJournals(fragment.LogID) bool              { return false }
func (Stub) WantsJournalsByName(string) bool                { return false }
func (Stub) Withdrawal() *health.Withdrawal                 { return new(health.Withdrawal) }

func (Stub) HistoryAt(fragment.LogID, fragment.LSN) api.HistoryMark { return api.HistoryMark{} }

// TryAppend leaves every batch to Append.
func (Stub) TryAppend(context.Context, api.AppendRequest, func(api.Ack, error)) (bool, error) {
	return false, nil
}
