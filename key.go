package wpd

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

type (
	// Compaction is the part of a LogConfig that makes a log keep only the last entry of each key.
	// Durations count from the append time, in whole microseconds. Any but the zero value needs feature level 5.
	Compaction = api.Compaction
	// CleaningInfo is the part of a LogInfo that says how far compaction by key has got.
	CleaningInfo = api.CleaningInfo
)

// Keyed returns an entry with a key. In a compacted log it replaces the earlier entries of that key.
// Any bytes are a key, also none. The key is stored as the header "kafka.key", so it counts towards
// the limit of the headers, and Kafka consumers get it as the record's key.
func Keyed(key, data []byte, headers ...Header) Entry {
	return Entry{Headers: slices.Concat([]Header{fragment.KeyHeader(key)}, headers), Data: data}
}

// Tombstone returns an entry that deletes a key. Kafka consumers get a null value. Its last header
// marks it, so pass any further headers here, and append none to the result.
func Tombstone(key []byte, headers ...Header) Entry {
	return Entry{Headers: slices.Concat([]Header{fragment.KeyHeader(key)}, headers, []Header{fragment.TombstoneHeader()})}
}

// Key returns the entry's key, and whether it has one.
func (e Entry) Key() ([]byte, bool) { return fragment.Entry{Headers: e.Headers}.Key() }

// IsTombstone reports whether the entry deletes its key. Empty data alone does not.
func (e Entry) IsTombstone() bool {
	return fragment.Entry{Headers: e.Headers, Data: e.Data}.Tombstone()
}
