package jsonlines

import (
	"io"

	"github.com/wpd-io/wpd"
)

// Source is the log of an entry in a read of a prefix.
type Source struct {
	Log   string    `json:"log"`
	LogID wpd.LogID `json:"log_id"`
}

// PrefixEntry is an entry in a read of a prefix.
type PrefixEntry struct {
	Source
	Entry
}

// PrefixPosition says where a read of a prefix goes on after the entries before this line.
type PrefixPosition struct {
	Position string `json:"position"`
	CaughtUp bool   `json:"caught_up"` // the read has caught up, here or earlier
	// MissedDeletions has those of the pages since the last such line.
	MissedDeletions []string `json:"missed_deletions,omitempty"`
}

// WriteLargeFrom is WriteLarge for a PrefixEntry.
func WriteLargeFrom(w io.Writer, source Source, e wpd.Entry) error {
	return writeInParts(w, PrefixEntry{source, Entry{LSN: e.LSN, Time: e.Time}}, e)
}
