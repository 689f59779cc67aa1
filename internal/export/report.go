package export

// Counts describe the files that a run wrote.
type Counts struct {
	Entries    uint64 `json:"entries"`
	EntryBytes int64  `json:"entry_bytes"` // of their data
	Files      int    `json:"files"`
	FileBytes  int64  `json:"file_bytes"`
	// NotJSON counts the entries whose typed columns are null because they are not JSON objects.
	NotJSON uint64 `json:"not_json"`
	// Misfits counts, by column, the values that are null because of their type or size.
	Misfits map[string]uint64 `json:"mismatched,omitempty"`
}

func (c *Counts) addMisfits(column string, n uint64) {
	if c.Misfits == nil {
		c.Misfits = map[string]uint64{}
	}
	c.Misfits[column] += n
}

func (c *Counts) add(o Counts) {
	c.Entries += o.Entries
	c.EntryBytes += o.EntryBytes
	c.Files += o.Files
	c.FileBytes += o.FileBytes
	c.NotJSON += o.NotJSON
	for column, n := range o.Misfits {
		c.addMisfits(column, n)
	}
}

// Report says what a run did.
type Report struct {
	Identity
	To string `json:"to"`
	// Tail is the end of the log at the last complete pass. Every LSN from Config.From up to it
	// is in a file, in Trimmed or in Lost. It is 0 if no pass was complete.
	Tail uint64 `json:"tail_lsn"`
	Counts
	Columns []Column `json:"json_columns,omitempty"`
	// Trimmed and Lost are the LSNs that no file has, and that the log cannot supply.
	Trimmed []Range `json:"trimmed,omitempty"`
	Lost    []Range `json:"lost,omitempty"`
}

// Progress is how far a run has got.
type Progress struct {
	Entries    uint64 // read so far; some may not be in a file yet
	EntryBytes int64
	Files      int
	Left       uint64 // LSNs until the end of this pass
}
