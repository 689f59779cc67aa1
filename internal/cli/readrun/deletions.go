package readrun

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

// deletionCheck tells whether tombstones have expired before a read got to them. It asks about the
// log only if the read has passed LSNs without an entry, so other logs pay nothing. It is for
// the bucket and for nodes of earlier releases. Other nodes tell the reader, which is exact.
type deletionCheck struct {
	info func(context.Context) (wpd.LogInfo, error)

	// The part of the read that is not checked yet.
	from    wpd.LSN
	began   time.Time
	seen    uint64 // entries before from
	resumes bool   // the user may have the entries before from

	hasFirst bool // a read of the bucket includes the entry at the log's first LSN
}

// missed reports whether a deletion may be missing from that part, which ends now.
func (c deletionCheck) missed(info wpd.LogInfo) bool {
	overtaken := info.Cleaning.Time.After(c.began) && time.Since(c.began) > jsonlines.AsEntered(info.Config.Compaction).TombstoneAge
	return c.from <= info.Cleaning.DroppedTombstone && (overtaken || c.resumes && c.from > 1)
}

// missedSince reports whether a read of the bucket that resumes at a time may lack a deletion. c.from
// follows the last entry before that time. A node decides the same with base.Base.ResumeAt.
func (c deletionCheck) missedSince(t time.Time, info wpd.LogInfo) bool {
	fromStart := c.hasFirst || !t.After(info.Created) && info.Fork.At == 0 && info.ImportSource == ""
	holdsNothing := fromStart && info.First <= 1
	return !holdsNothing && !t.After(info.Cleaning.Time) && max(c.from, 2) <= info.Cleaning.DroppedTombstone
}

// checkDeletions checks the read up to an LSN. All entries before it must have been written.
func (o *readOutput) checkDeletions(ctx context.Context, next wpd.LSN) {
	if o.tracked.Described {
		return
	}
	c := o.deletions
	seen := max(o.count, o.counts.Scanned)
	o.deletions = deletionCheck{info: c.info, from: next, began: time.Now(), seen: seen, resumes: true}
	if next <= c.from+wpd.LSN(seen-c.seen) || o.losses > 0 { // a loss is reported already
		return
	}
	info, err := c.info(ctx)
	o.progress.Clear()
	if err != nil {
		fmt.Fprintf(o.streams.Err, "warning: it is not known whether this read has missed deletions: %v\n", err)
	} else if c.missed(info) {
		o.missedDeletions(info.Cleaning.DroppedTombstone)
	}
}
