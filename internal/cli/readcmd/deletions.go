package readcmd

import (
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/wal/api"
)

// bucketDeletions follows a read of a bucket's log by the rule of a wpd.Reader, so that both warn and fail alike.
type bucketDeletions struct {
	info    wpd.LogInfo // when the read began
	tracked api.Deletions

	// Of a read from a time.
	since    time.Time
	byTime   bool // that start is not checked yet
	hasFirst bool // the read includes the entry at the log's first LSN
}

func newBucketDeletions(info wpd.LogInfo, from cmdline.Place) bucketDeletions {
	d := bucketDeletions{info: info}
	switch from.Kind {
	case cmdline.PlaceLSN:
		d.tracked.NeededFrom = from.TombstonesFrom
	case cmdline.PlaceTime:
		d.since = from.Time
		d.byTime = true
		d.tracked.Missed = info.Cleaning.DroppedTombstone // missedSince decides on these
	default:
		d.tracked.Start(api.FromEarliest)
	}
	return d
}

// check is called before the entries from an LSN on are passed on, and at the end. met is the cleaned part that
// the read has entered. The result is nil unless more tombstones than before may be missed.
func (d *bucketDeletions) check(at wpd.LSN, met *wpd.CleaningInfo) *wpd.MissedDeletionsError {
	missed := d.byTime && d.missedSince(at)
	d.byTime = false
	risen := d.tracked.Observe(at, api.CleanedPart{To: met.To, DroppedTombstone: met.DroppedTombstone})
	if !missed && !risen {
		return nil
	}
	return &wpd.MissedDeletionsError{LSN: at, Tombstone: d.tracked.Missed}
}

// missedSince reports whether a read that resumes at a time may lack a deletion. start follows the
// last entry before that time. A node decides the same with base.Base.ResumeAt.
func (d *bucketDeletions) missedSince(start wpd.LSN) bool {
	info := &d.info
	fromStart := d.hasFirst || !d.since.After(info.Created) && info.Fork.At == 0 && info.ImportSource == ""
	holdsNothing := fromStart && info.First <= 1
	return !holdsNothing && !d.since.After(info.Cleaning.Time) && max(start, 2) <= info.Cleaning.DroppedTombstone
}
