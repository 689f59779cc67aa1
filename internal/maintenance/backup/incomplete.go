package backup

import (
	"slices"

	"github.com/wpd-io/wpd/fsm"
)

// UploadAttempts is how many snapshots are taken for one without incomplete logs. A node waits
// a few seconds for each, so together they outlast a take-over.
const UploadAttempts = 4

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
