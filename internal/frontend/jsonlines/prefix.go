package jsonlines

import (
	"slices"

	"github.com/wpd-io/wpd"
)

// Source is the log of an entry in a read of a prefix, or in a delivery of a subscription.
type Source struct {
	Log   string    `json:"log"`
	LogID wpd.LogID `json:"log_id"`
	// Only a delivery has these.
	Receipt string `json:"receipt,omitempty"`
	Attempt uint32 `json:"attempt,omitempty"`
}

// PrefixPosition says where a read of a prefix goes on after the entries before this line.
type PrefixPosition struct {
	Position string `json:"position"`
	CaughtUp bool   `json:"caught_up"` // the read has caught up, here or earlier
	PrefixNotices
}

// PrefixNotices is what the pages since the last position line say besides their entries: see wpd.PrefixPage.
// It shares the line with the position, so that no client can store that and miss a notice.
type PrefixNotices struct {
	MissedDeletions []string     `json:"missed_deletions,omitempty"`
	DeletedLogs     []Source     `json:"deleted_logs,omitempty"`
	Trimmed         []PrefixTrim `json:"trimmed,omitempty"`
	MayHaveMissed   bool         `json:"may_have_missed,omitempty"`
	MayRepeat       []string     `json:"may_repeat,omitempty"`
}

// PrefixTrim is a wpd.PrefixTrim.
type PrefixTrim struct {
	Source
	From wpd.LSN `json:"from_lsn,omitempty"`
	To   wpd.LSN `json:"to_lsn"`
}

// Add adds the notices of a page.
func (n *PrefixNotices) Add(page wpd.PrefixPage) {
	n.MissedDeletions = append(n.MissedDeletions, page.MissedDeletions...)
	for _, log := range page.DeletedLogs {
		n.DeletedLogs = append(n.DeletedLogs, Source{Log: log.Name, LogID: log.Log})
	}
	for _, trim := range page.Trimmed {
		n.Trimmed = append(n.Trimmed, PrefixTrim{Source: Source{Log: trim.Name, LogID: trim.Log}, From: trim.From, To: trim.To})
	}
	n.MayHaveMissed = n.MayHaveMissed || page.MayHaveMissed
	// A log that spans pages is named by each of them.
	n.MayRepeat = slices.Compact(append(n.MayRepeat, page.MayRepeat...))
}

// Count returns the number of notices.
func (n *PrefixNotices) Count() int {
	count := len(n.MissedDeletions) + len(n.DeletedLogs) + len(n.Trimmed) + len(n.MayRepeat)
	if n.MayHaveMissed {
		count++
	}
	return count
}
