package export

// Counts describe the files that a run wrote.
type Counts struct {
	Entries    uint64 `json:"entries"`
	EntryBytes int64  `json:"entry_bytes"` // of their data
	Files      int    `json:"files"`
	FileBytes  int64  `json:"file_bytes"`
	Values
}

// Values count what the typed columns lack or have changed.
type Values struct {
	// NotJSON counts the entries whose typed columns are null because they are not JSON objects.
	NotJSON uint64 `json:"not_json"`
	// Misfits counts, by column, the values that are null because of their type or size.
	Misfits map[string]uint64 `json:"mismatched,omitempty"`
	// Inexact counts, by column, the values that became the nearest one of the column's type.
	Inexact map[string]uint64 `json:"inexact,omitempty"`
}

// Total describes all files of a destination, whichever run wrote them.
type Total struct {
	Values
	// UncountedFiles are left out of Values, because an older version stored no counts for them.
	UncountedFiles int `json:"uncounted_files,omitempty"`
}

// add leaves out Values, which come from a tally.
func (c *Counts) add(o Counts) {
	c.Entries += o.Entries
	c.EntryBytes += o.EntryBytes
	c.Files += o.Files
	c.FileBytes += o.FileBytes
}

// Report says what a run did.
type Report struct {
	Identity
	To string `json:"to"`
	// Tail is the end of the log at the last complete pass. Every LSN from Config.From up to it
	// is in a file, in Trimmed or in Lost, or does not match. It is 0 if no pass was complete.
	Tail uint64 `json:"tail_lsn"`
	Counts
	Filter  *FilterCounts `json:"filter,omitempty"` // nil without one
	Columns []Column      `json:"json_columns,omitempty"`
	Total   *Total        `json:"total,omitempty"` // nil without typed columns
	// Trimmed and Lost are the LSNs that no file has, and that the log cannot supply.
	Trimmed []Range `json:"trimmed,omitempty"`
	Lost    []Range `json:"lost,omitempty"`
	// MissedDeletions says that tombstones expired before this run or an earlier one read them.
	MissedDeletions bool `json:"missed_deletions,omitempty"`
	// OpenTransaction says that one begins at Tail, and holds back the later entries.
	OpenTransaction bool `json:"open_transaction,omitempty"`
	// MayBeIncomplete says that journals may have acknowledged entries from Tail on. A later run adds them.
	MayBeIncomplete bool `json:"may_be_incomplete,omitempty"`
}

// Progress is how far a run has got.
type Progress struct {
	Entries    uint64 // read so far; some may not be in a file yet
	EntryBytes int64
	Files      int
	Left       uint64 // LSNs until the end of this pass
}

// warner gives each warning once in a run.
type warner struct {
	warn   func(error)
	warned map[string]bool // by subject
}

func newWarner(warn func(error)) warner { return warner{warn, map[string]bool{}} }

func (w *warner) once(subject string, warning error) {
	if !w.warned[subject] {
		w.warned[subject] = true
		w.warn(warning)
	}
}
