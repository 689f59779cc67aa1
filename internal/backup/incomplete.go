package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fsm"
)

const (
	// UploadAttempts is how many snapshots are taken for one without incomplete logs. A node waits
	// a few seconds for each, so together they outlast a take-over.
	UploadAttempts = 4
	// incompleteNamed bounds the names in an error's text.
	incompleteNamed = 20
)

// IncompleteLogs returns the names of the logs that may have had acknowledged entries only in
// journals when a snapshot was saved. A node asks every writer to upload and cut before it
// saves one, and the snapshot shows which writers have done so.
func IncompleteLogs(s *fsm.State) []string {
	names := []string{}
	for c := range s.Unsealed() {
		if c.Kind == fsm.KindJournal && c.CutsDone < s.Collection().CutsRequested {
			for l := range s.LogsOn(c.Epoch) {
				names = append(names, l.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// IncompleteError means that a backup or a snapshot was stored, but may lack the newest
// acknowledged entries of some logs.
type IncompleteError struct {
	Logs []string
}

func (e *IncompleteError) Error() string {
	names := strings.Join(e.Logs[:min(len(e.Logs), incompleteNamed)], ", ")
	if more := len(e.Logs) - incompleteNamed; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return "the newest acknowledged entries of these logs may be only in journals, because no writer uploaded them in time: " + names
}
