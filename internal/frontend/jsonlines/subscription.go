package jsonlines

import (
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
)

// Subscription is an api.Subscription as JSON. It has either Log or Prefix.
type Subscription struct {
	Name        string    `json:"name"`
	Log         string    `json:"log,omitempty"`
	Prefix      string    `json:"prefix,omitempty"`
	ID          uint64    `json:"id"`
	Order       string    `json:"order"`
	MaxAttempts uint32    `json:"max_attempts,omitempty"`
	DeadLetters string    `json:"dead_letters,omitempty"`
	Created     time.Time `json:"created"`

	Backlog uint64    `json:"backlog"`
	Unread  bool      `json:"unread"`
	Pending uint64    `json:"pending"`
	Leased  uint64    `json:"leased"`
	Stuck   uint64    `json:"stuck"`
	Oldest  time.Time `json:"oldest,omitzero"`
	Waiting string    `json:"waiting,omitempty"`
	Warning string    `json:"warning,omitempty"`

	DeadLettered uint64 `json:"dead_lettered"`
	Skipped      uint64 `json:"skipped"`
	DeletedLogs  uint64 `json:"deleted_logs"`

	StuckEntries []StuckEntry `json:"stuck_entries,omitempty"`
}

// StuckEntry is an api.StuckEntry as JSON.
type StuckEntry struct {
	Source
	LSN      wpd.LSN   `json:"lsn"`
	Time     time.Time `json:"time"`
	Attempts uint32    `json:"attempts"`
	Error    string    `json:"error"`
	RetryAt  time.Time `json:"retry_at,omitzero"`
}

// SubscriptionOf returns what to encode for a subscription.
func SubscriptionOf(s api.Subscription) Subscription {
	j := Subscription{
		Name: s.Ref.Name, Log: s.Ref.Log, Prefix: s.Ref.Prefix, ID: s.Ref.ID, Created: s.Created.UTC(),
		Order: s.Config.Order.String(), MaxAttempts: s.Config.MaxAttempts, DeadLetters: s.Config.DeadLetters,
		Backlog: s.Backlog, Unread: s.Unread, Pending: s.Pending, Leased: s.Leased, Stuck: s.Stuck,
		Oldest: s.Oldest.UTC(), Waiting: s.Waiting, Warning: s.Warning,
		DeadLettered: s.DeadLettered, Skipped: s.Skipped, DeletedLogs: s.DeletedLogs,
	}
	for _, e := range s.StuckEntries {
		j.StuckEntries = append(j.StuckEntries, StuckEntry{
			Source: Source{Log: e.Log, LogID: e.LogID}, LSN: e.LSN, Time: e.Time.UTC(),
			Attempts: e.Attempts, Error: e.Error, RetryAt: e.RetryAt.UTC(),
		})
	}
	return j
}
