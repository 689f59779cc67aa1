package visibility

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// LostUnknown is how many LSNs are reported lost at the end of a log if their number is unknown. It matches what a
// sealer skips in that case.
const LostUnknown = 1 << 32

// IsSkipped reports whether the lost LSNs [from, to) are too many to be entries. A trim, or the start of an extent,
// may have cut some off the LostUnknown that were skipped.
func IsSkipped(from, to fragment.LSN) bool { return to-from >= LostUnknown/2 }

// Part is the LSNs [From, To) of a log.
type Part struct {
	From, To fragment.LSN
	// Batch has their entries. It may have others too, where a trim or a fork point lies inside it.
	// It is empty for markers, for entries that were not committed, and for lost ones.
	Batch fragment.Batch
	Lost  *api.DataLossError // nil unless the entries cannot be read
}

// Skipped returns the part's range without entries.
func (p Part) Skipped() Part { return Part{From: p.From, To: p.To} }

// AsLost returns the part's range as a loss of the log that is read, which for a shared extent is the fork.
func (p Part) AsLost(log fragment.LogID, object string, cause error) Part {
	return Part{From: p.From, To: p.To, Lost: &api.DataLossError{Log: log, From: p.From, To: p.To, Object: object, Err: cause}}
}
