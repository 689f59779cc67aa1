package fsm

import "fmt"

// Every node keeps LogSnapshot.Metadata in memory. See limits.go for what it takes to change these limits.
const (
	// SnapshotMetadataBytesMax bounds the metadata of one snapshot, whose record must fit into recordBytesMax.
	SnapshotMetadataBytesMax = 1 << 10
	// snapshotMetadataTotalMax bounds what commits add. The copy of a fork counts, but is never refused.
	snapshotMetadataTotalMax = 256 << 20
)

func (l *Log) snapshotMetadataBytes() (n int) {
	for _, x := range l.Snapshots {
		n += len(x.Metadata)
	}
	return n
}

// checkSnapshotMetadata refuses a commit that changes old into next, and adds to a total beyond the limit.
// A log that only replaces its snapshots can always go on, whatever other logs use.
func checkSnapshotMetadata(s *State, old, next *Log) error {
	added := next.snapshotMetadataBytes() - old.snapshotMetadataBytes()
	if total := s.snapshotMetadataBytes + added; added > 0 && total > snapshotMetadataTotalMax {
		return &QuotaError{What: "metadata bytes of all snapshots in the cluster", Limit: snapshotMetadataTotalMax, Value: uint64(total)}
	}
	return nil
}

func (x LogSnapshot) checkMetadata() error {
	if n := len(x.Metadata); n > SnapshotMetadataBytesMax {
		return &InvalidError{Field: "snapshot metadata", Reason: fmt.Sprintf("it has %d bytes, the limit is %d", n, SnapshotMetadataBytesMax)}
	}
	return nil
}
