package chainmeta

import (
	"iter"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// LogsAndTrash yields all logs, and then those in the trash.
func LogsAndTrash(s *fsm.State) iter.Seq[*fsm.Log] {
	return func(yield func(*fsm.Log) bool) {
		for l := range s.Logs("") {
			if !yield(l) {
				return
			}
		}
		for item := range s.Trash() {
			for _, l := range item.Logs {
				if !yield(l.Log) {
					return
				}
			}
		}
	}
}

// StoredExtents returns a log's shared extents and then its own, each with the log that stored it. End is 0 in an
// extent whose end the metadata lack.
func StoredExtents(l *fsm.Log) []fragment.SharedExtent {
	all := slices.Clone(l.Shared())
	for _, x := range l.AllExtents() {
		all = append(all, fragment.SharedExtent{Log: l.ID, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, End: x.End})
	}
	return all
}
