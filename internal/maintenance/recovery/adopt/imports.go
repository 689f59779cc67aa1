package adopt

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
)

// promoteImports promotes the logs whose promotion the bucket records, with the other partitions of their topics. A writer
// records it before it takes an ordinary entry, so every other importing log has only entries of its source. Those stay
// importing, and the report names them.
func (a *adoption) promoteImports() error {
	recordsPromotion := func(s offline.FoundStay) bool {
		return s.Attached != nil && s.Attached.Import != nil && s.Attached.Import.Promoted
	}
	promoted := make(map[string]bool) // by topic
	for _, l := range slices.Collect(a.state.Logs("")) {
		topic, _ := fsm.SplitPartition(l.Name)
		if promoted[topic] || l.Import == nil || !slices.ContainsFunc(a.stays[l.ID], recordsPromotion) {
			continue
		}
		promoted[topic] = true
		if err := a.apply(fsm.NewPromoteImport(l.ID)); err != nil {
			return fmt.Errorf("promote log %s: %w", l.Name, err)
		}
	}
	for l := range a.state.Logs("") {
		if topic, partition := fsm.SplitPartition(l.Name); partition == 0 && l.Import.Active() {
			a.report.Importing = append(a.report.Importing, topic)
		}
	}
	return nil
}
