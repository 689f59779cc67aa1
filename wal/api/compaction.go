package api

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// The values that zero stands for in a Compaction, and those that stand for zero.
const (
	TombstoneAgeDefault = 24 * time.Hour
	TombstoneAgeMin     = time.Microsecond
	DirtyRatioDefault   = 0.5
	DirtyRatioMin       = 1e-18
)

// Compaction has the settings of compaction by key. Durations count from the append time, in whole
// microseconds.
type Compaction struct {
	// Enabled lets the cleaner remove each entry that is followed by one with the same key. The other
	// entries keep their LSNs and times. Entries without a key stay. Retention limits apply as well.
	Enabled bool
	// TombstoneAge is how long a tombstone stays after the cleaning that first passed it. A reader that
	// takes longer than that to read the log may miss a deletion. 0 means 24 hours. Kafka:
	// delete.retention.ms.
	TombstoneAge time.Duration
	// MinLag is the minimum time that an entry stays uncleaned. Kafka: min.compaction.lag.ms.
	MinLag time.Duration
	// MaxLag makes cleaning due once an uncleaned entry is that old, regardless of DirtyRatio. It is
	// at least MinLag; 0 means no limit. Kafka: max.compaction.lag.ms.
	MaxLag time.Duration
	// DirtyRatio makes cleaning due once that share of the log's bytes is uncleaned. It is at most 1,
	// and 0 means 0.5. Kafka: min.cleanable.dirty.ratio.
	DirtyRatio float64
}

// CleaningInfo reports the progress of compaction by key in a log.
type CleaningInfo struct {
	// To is the end of the cleaned part, which begins at LogInfo.First; 0 if there is none.
	To fragment.LSN
	// Entries and Bytes are what the last cleaning kept, and Time is when it ended.
	Entries, Bytes uint64
	Time           time.Time
	// UncleanedBytes is the approximate stored size of the entries from To on.
	UncleanedBytes uint64
	// DroppedTombstone is the highest LSN of a tombstone that was removed for its age; 0 if none was.
	// A reader that resumes at or below it may miss a deletion.
	DroppedTombstone fragment.LSN
}

// UncleanedShare returns the uncleaned part of the log's bytes, from 0 to 1.
func (c CleaningInfo) UncleanedShare() float64 {
	return float64(c.UncleanedBytes) / float64(max(c.Bytes+c.UncleanedBytes, 1))
}
