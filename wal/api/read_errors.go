package api

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// acceptLess ends the errors of strict reads. The commands and the libraries print them too.
const acceptLess = "or accept that with strict=false (in Go: AllowIncomplete)"

// MissedDeletionsError says that compaction by key has removed tombstones before a reader got to them.
type MissedDeletionsError struct {
	LSN       fragment.LSN // the reader's position
	Tombstone fragment.LSN // the last one that has expired
	Log       string       // the log's name, in a read of a prefix
}

func (e *MissedDeletionsError) Error() string {
	text := "the read may have missed deletions"
	switch {
	case e.Tombstone == 0 && e.Log != "": // a node of 0.8.0 names only the log of a prefix
		text += " in log " + e.Log
	case e.Log != "": // the reader of a prefix may have been further than LSN
		text += fmt.Sprintf(" in log %s: tombstones up to LSN %d have expired", e.Log, e.Tombstone)
	case e.Tombstone != 0:
		text += fmt.Sprintf(": it was at LSN %d, and tombstones up to LSN %d have expired", e.LSN, e.Tombstone)
	}
	return text + "; build the table anew from the earliest entry, " + acceptLess
}

// ReplacedValuesError says that a read has ended inside the cleaned part of a log, after a removed entry.
type ReplacedValuesError struct {
	LSN       fragment.LSN // where the read has ended
	CleanedTo fragment.LSN // the end of the cleaned part
}

func (e *ReplacedValuesError) Error() string {
	return fmt.Sprintf("the read ends at LSN %d, in the cleaned part, so it may lack keys whose values were replaced later; "+
		"read on to LSN %d or further, %s", e.LSN, e.CleanedTo, acceptLess)
}
