package api

import (
	"fmt"
	"math"

	"github.com/wpd-io/wpd/fragment"
)

// HoldsNothing is the NeededFrom of a reader that has no entry yet.
const HoldsNothing fragment.LSN = math.MaxUint64

// LevelFirstPass is the feature level from which a cursor and the HTTP header Log-Life keep a NeededFrom.
const LevelFirstPass = 9

// Deletions follows one read of a log, and notices tombstones that expire before it gets to them.
// The zero value is for a reader that resumes, and so may hold any earlier value.
//
// A cleaned part has one entry for each key. A reader that has all its values from there therefore
// needs none of the tombstones before that part's end, whenever they expire.
type Deletions struct {
	// NeededFrom is the lowest LSN of a tombstone that can delete a value which the reader holds.
	NeededFrom fragment.LSN
	// Missed is the highest LSN of a tombstone that the reader may have missed; 0: none.
	Missed fragment.LSN
}

// Start takes the kind of position at which the read starts.
func (d *Deletions) Start(from From) {
	if from == FromEarliest || from == FromLast {
		d.NeededFrom = HoldsNothing
	}
}

// StartBackward takes the start of a backward read. That meets a tombstone before the values that it deletes, so it
// misses none, and NeededFrom is the LSN from which on the reader has no entries. A read from an LSN continues
// one that had the later entries, and keeps that read's NeededFrom.
func (d *Deletions) StartBackward(from From, at fragment.LSN) {
	if from != FromLSN {
		d.NeededFrom = at
	}
}

// ReplacedBackward returns the error of a backward read that has passed removed entries, if those that have replaced
// them may lie after its start. cleanedTo is the end of the cleaned part.
func (d *Deletions) ReplacedBackward(cleanedTo fragment.LSN) error {
	if d.NeededFrom == 0 || cleanedTo <= d.NeededFrom {
		return nil
	}
	return &ReplacedValuesError{LSN: d.NeededFrom, CleanedTo: cleanedTo}
}

// ToResume returns the NeededFrom for a read that resumes at an LSN, or 0 if the LSN says enough.
func (d *Deletions) ToResume(at fragment.LSN) fragment.LSN {
	if d.NeededFrom <= at || at <= 1 {
		return 0
	}
	return d.NeededFrom
}

// Ending returns ToResume as the ending of an LSN or offset in a text, such as t500. It is empty for a reader
// without entries, which can repeat its start.
func (d *Deletions) Ending(at fragment.LSN) string {
	needed := d.ToResume(at)
	if needed == 0 || needed == HoldsNothing {
		return ""
	}
	return fmt.Sprintf("t%d", needed)
}

// Observe takes the origin of the entries from an LSN on, and reports whether Missed has risen.
func (d *Deletions) Observe(at fragment.LSN, part CleanedPart) bool {
	// A reader at the first LSN that a trim has left may hold the trimmed values.
	if at <= 1 {
		d.Start(FromEarliest)
	}
	risen := part.DroppedTombstone >= max(at, d.NeededFrom, d.Missed+1)
	if risen {
		d.Missed = part.DroppedTombstone
	}
	d.NeededFrom = min(d.NeededFrom, part.To)
	return risen
}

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
