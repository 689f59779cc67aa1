package readcmd

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/offline"
)

// bucketPartition is a partition to read, and where its read starts.
type bucketPartition struct {
	Number int
	Log    *offline.Log
	From   cmdline.Place
}

// partitionScan is the read of one log or partition in a bucket.
type partitionScan struct {
	bucketPartition
	bucket  *offline.Bucket
	options *RunOptions
	inTopic bool

	rest      offline.ReadOptions // of the next scan
	cleaning  wpd.CleaningInfo    // see offline.ReadOptions.Cleaning
	deletions bucketDeletions

	lowest       wpd.LSN // the lowest LSN at which the read can start
	start        wpd.LSN // where it has started, as far as that is known
	fetched      wpd.LSN // after the last entry that was scanned; 0: none was
	passed       wpd.LSN // after the last entry that was passed to the output; 0: none was
	reachedUntil bool
}

// scanned is an entry, or what is reported in its place.
type scanned struct {
	wpd.Entry
	loss   error
	missed *wpd.MissedDeletionsError
}

func newPartitionScan(b *offline.Bucket, of bucketPartition, out *readOutput) *partitionScan {
	p := &partitionScan{bucketPartition: of, bucket: b, options: out.options, inTopic: out.isTopic}
	p.deletions = newBucketDeletions(of.Log.Info(), of.From)
	p.rest = offline.ReadOptions{To: out.options.To, Cleaning: &p.cleaning}
	return p
}

// locate finds the start, as far as that needs no scan.
func (p *partitionScan) locate(ctx context.Context) error {
	switch p.From.Kind {
	case cmdline.PlaceLSN:
		p.rest.From = wpd.LSN(p.From.N)
	case cmdline.PlaceLast:
		p.rest.Last = p.From.N
	case cmdline.PlaceTail:
		p.rest.From = p.Log.End
	}
	err := leaveChunksOutOfLast(ctx, p.bucket, p.Log, &p.rest)
	p.lowest = max(p.rest.From, p.Log.First)
	p.start = p.lowest
	if err == nil && p.From.Kind == cmdline.PlaceTime {
		err = p.skipOlder(ctx)
	}
	return p.describe(err)
}

// skipOlder moves the start of a read from a time past most of the entries before that time.
func (p *partitionScan) skipOlder(ctx context.Context) error {
	start, err := p.bucket.SeekTime(ctx, p.Log, p.From.Time)
	if err != nil {
		return err
	}
	inRange := p.rest.To == 0 || start < p.rest.To
	if start > p.Log.First && inRange { // otherwise the read follows a trim that overtakes it
		p.rest.From = start
		p.start = start
	}
	return nil
}

// describe adds the partition to an error, which may be nil.
func (p *partitionScan) describe(err error) error {
	if p.inTopic {
		return topicio.InPartition(p.Number, err)
	}
	return err
}

// overtaken reports whether the log was cleaned during the read.
func (p *partitionScan) overtaken() bool { return p.cleaning.To > p.deletions.info.Cleaning.To }

// scan calls visit for each item that the read selects, until the partition ends or visit fails. An item is valid
// only during that call. After visit has failed for an entry, the next scan begins with that entry.
func (p *partitionScan) scan(ctx context.Context, visit func(*scanned) error) error {
	if p.From.Kind == cmdline.PlaceTail {
		return nil
	}
	var losses []error // they wait for the next entry: if that is from before the start, so were they
	var item scanned
	for e, err := range p.bucket.Read(ctx, p.Log, p.rest) {
		switch {
		case errs.Has[*wpd.DataLossError](err):
			losses = append(losses, err)
			continue
		case err != nil:
			return errors.Join(p.describe(err), p.visitLosses(losses, visit))
		case p.From.Kind == cmdline.PlaceTime && e.Time.Before(p.From.Time):
			losses = nil
			p.start = e.LSN + 1
			continue
		case e.LSN == p.Log.First:
			p.deletions.hasFirst = true
		}
		if err := p.visitReports(losses, visit); err != nil {
			return err
		}
		losses = nil
		if until := p.options.Until; !until.IsZero() && !e.Time.Before(until) { // times never decrease within a log
			p.reachedUntil = true
			return nil
		}
		if p.fetched == 0 && p.From.Kind == cmdline.PlaceLast {
			p.start = e.LSN
		}
		if !largevalue.IsChunk(e.Headers) {
			item.Entry = wpd.Entry{LSN: e.LSN, Time: e.Time, Headers: e.Headers, Data: e.Data}
			if err := visit(&item); err != nil {
				p.rest.From = e.LSN
				p.rest.Last = 0
				return err
			}
		}
		p.fetched = e.LSN + 1
	}
	return p.visitReports(losses, visit)
}

// visitReports visits what comes before the next entry or the end: losses, and tombstones that have expired.
func (p *partitionScan) visitReports(losses []error, visit func(*scanned) error) error {
	if err := p.visitLosses(losses, visit); err != nil {
		return err
	}
	if missed := p.deletions.check(max(p.fetched, p.start), &p.cleaning); missed != nil {
		return visit(&scanned{missed: missed})
	}
	return nil
}

func (p *partitionScan) visitLosses(losses []error, visit func(*scanned) error) error {
	for _, loss := range losses {
		if err := visit(&scanned{loss: p.describe(loss)}); err != nil {
			return err
		}
	}
	return nil
}
