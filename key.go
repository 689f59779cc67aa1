package wpd

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

type (
	// Compaction is the part of a LogConfig that makes a log keep only the last entry of each key. Durations
	// count from the append time, in whole microseconds.
	//
	// Its definition:
	//
	//	type Compaction struct {
	//		// Enabled lets the cleaner remove each entry that is followed by one with the same key. The other
	//		// entries keep their LSNs and times. Entries without a key stay. Retention limits apply as well.
	//		Enabled bool
	//		// TombstoneAge is how long a tombstone stays after the cleaning that first passed it. A reader that
	//		// takes longer than that to read the log may miss a deletion. 0 means 24 hours. Kafka:
	//		// delete.retention.ms.
	//		TombstoneAge time.Duration
	//		// MinLag is the minimum time that an entry stays uncleaned. Kafka: min.compaction.lag.ms.
	//		MinLag time.Duration
	//		// MaxLag makes cleaning due once an uncleaned entry is that old, regardless of DirtyRatio. It is
	//		// at least MinLag; 0 means no limit. Kafka: max.compaction.lag.ms.
	//		MaxLag time.Duration
	//		// DirtyRatio makes cleaning due once that share of the log's bytes is uncleaned. It is at most 1,
	//		// and 0 means 0.5. Kafka: min.cleanable.dirty.ratio.
	//		DirtyRatio float64
	//	}
	Compaction = api.Compaction
	// CleaningInfo is the part of a LogInfo that reports the progress of compaction by key.
	//
	// Its definition:
	//
	//	type CleaningInfo struct {
	//		// To is the end of the cleaned part, which begins at LogInfo.First; 0 if there is none.
	//		To LSN
	//		// Entries and Bytes are what the last cleaning kept, and Time is when it ended.
	//		Entries, Bytes uint64
	//		Time           time.Time
	//		// UncleanedBytes is the approximate stored size of the entries from To on.
	//		UncleanedBytes uint64
	//		// DroppedTombstone is the highest LSN of a tombstone that was removed for its age; 0 if none was.
	//		// A reader that resumes at or below it may miss a deletion.
	//		DroppedTombstone LSN
	//	}
	//
	//	// UncleanedShare returns the uncleaned part of the log's bytes, from 0 to 1.
	//	func (c CleaningInfo) UncleanedShare() float64
	CleaningInfo = api.CleaningInfo
)

// Keyed returns an entry with a key. In a compacted log it replaces the earlier entries of that key.
// A key can be any bytes, and may be empty. The key is stored as the header "kafka.key", so it
// counts towards the limit of the headers, and Kafka consumers get it as the record's key.
func Keyed(key, data []byte, headers ...Header) Entry {
	return Entry{Headers: slices.Concat([]Header{fragment.KeyHeader(key)}, headers), Data: data}
}

// Tombstone returns an entry that deletes a key. Kafka consumers get a null value. Its last header
// marks it, so pass any further headers here, and do not append any to the result.
func Tombstone(key []byte, headers ...Header) Entry {
	return Entry{Headers: slices.Concat([]Header{fragment.KeyHeader(key)}, headers, []Header{fragment.TombstoneHeader()})}
}

// Key returns the entry's key, and whether it has one.
func (e Entry) Key() ([]byte, bool) { return fragment.Entry{Headers: e.Headers}.Key() }

// IsTombstone reports whether the entry deletes its key. Empty data alone does not.
func (e Entry) IsTombstone() bool {
	return fragment.Entry{Headers: e.Headers, Data: e.Data}.Tombstone()
}
