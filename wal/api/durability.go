package api

import "fmt"

// Durability says where an entry is stored when it is acknowledged.
type Durability uint8

const (
	// DurabilityBucket acknowledges an entry once it is in the bucket. It is the default.
	DurabilityBucket Durability = iota
	// DurabilityJournal acknowledges an entry once it is synced in the journals of two of
	// three nodes, or in that of a node which is configured to keep a single copy. The entry
	// reaches the bucket within the upload interval.
	DurabilityJournal
)

func (d Durability) String() string {
	switch d {
	case DurabilityBucket:
		return "bucket"
	case DurabilityJournal:
		return "journal"
	}
	return fmt.Sprintf("durability %d", uint8(d))
}

// ParseDurability returns the durability with the given name: bucket or journal. Errors:
// ErrInvalid.
func ParseDurability(name string) (Durability, error) {
	for _, d := range []Durability{DurabilityBucket, DurabilityJournal} {
		if name == d.String() {
			return d, nil
		}
	}
	return 0, fmt.Errorf("%w: durability %.40q, want bucket or journal", ErrInvalid, name)
}
