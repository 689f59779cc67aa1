package server

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/logservice"
)

// This file is the part of the adapter for the fields of Config whose types only this package has, or a client must
// not link. See package logservice.

// Another program may implement Aged, which the adapter finds by this method.
var _ Aged = logservice.Router(nil)

// journalLogs tells from the node's metadata whether a log's settings ask for journals. Its methods do not wait.
type journalLogs interface {
	WantsJournals(log fragment.LogID) bool
	WantsJournalsByName(name string) bool
}

// adaptJournals returns the journalLogs of Config.Logs.
func adaptJournals(logs Logs) journalLogs {
	if own, ok := logs.(journalLogs); ok {
		return own
	}
	return noJournalLogs{}
}

type noJournalLogs struct{}

func (noJournalLogs) WantsJournals(fragment.LogID) bool { return false }

func (noJournalLogs) WantsJournalsByName(string) bool { return false }
