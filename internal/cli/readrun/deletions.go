package readrun

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/contract/readopts"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
)

// deletionCheck tells whether tombstones have expired before a read got to them. It asks about the
// log only if the read has passed LSNs without an entry, so other logs pay nothing. It is for
// a bucket's topics and for nodes of earlier releases. Other nodes tell the reader, which is exact.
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

// bucketDeletions follows a read of a bucket's log by the rule of a wpd.Reader, so that both warn and fail alike.
type bucketDeletions struct {
	out     *readOutput
	info    wpd.LogInfo       // when the read began
	met     *wpd.CleaningInfo // see offline.ReadOptions.Cleaning
	tracked readopts.Deletions
	start   deletionCheck // of a read from a time
	byTime  bool          // that start is not checked yet
}

func newBucketDeletions(out *readOutput, info wpd.LogInfo, met *wpd.CleaningInfo) *bucketDeletions {
	d := &bucketDeletions{out: out, info: info, met: met, start: deletionCheck{from: info.First}}
	switch out.options.From.Kind {
	case cmdline.PlaceLSN:
	case cmdline.PlaceTime:
		d.byTime = true
		d.tracked.Missed = info.Cleaning.DroppedTombstone // missedSince decides on these
	default:
		d.tracked.Start(api.FromEarliest)
	}
	return d
}

// check is called before the entries from an LSN on are written, and at the end. An error ends the read.
func (d *bucketDeletions) check(next wpd.LSN) error {
	at := max(next, d.start.from)
	missed := d.byTime && d.start.missedSince(d.out.options.From.Time, d.info)
	d.byTime = false
	risen := d.tracked.Observe(at, api.CleanedPart{To: d.met.To, DroppedTombstone: d.met.DroppedTombstone})
	if !missed && !risen {
		return nil
	}
	if d.out.options.Strict {
		return &wpd.MissedDeletionsError{LSN: at, Tombstone: d.tracked.Missed}
	}
	d.out.missedDeletions(d.tracked.Missed)
	return nil
}
