package readcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// ReadFromBucket writes the entries that a bucket has of a log, without a node. It cannot follow
// the log, or promise that the entries are recent.
func ReadFromBucket(ctx context.Context, b *offline.Bucket, l *offline.Log, s *RunOptions) error {
	if err := l.CheckHistory(s.From.History); err != nil {
		return err
	}
	out := newReadOutput(s)
	out.subject = "log " + l.Ref()
	out.takeValuesFromBucket(ctx, b, l)
	out.values.skipsTrimmed = s.startsAtWhatIsLeft()
	src := newBucketSource(out, b, []bucketPartition{{Log: l, From: s.From}})
	if err := src.locate(ctx); err != nil {
		return err
	}
	return out.run(ctx, bucketLog{src})
}

// readTopicFromBucket is readFromTopic without a node. s.Filter must be one for records.
func readTopicFromBucket(ctx context.Context, b *offline.Bucket, partitions []bucketPartition, s *RunOptions) error {
	out := newTopicOutput(s)
	src := bucketTopic{newBucketSource(out, b, partitions)}
	if err := src.locate(ctx); err != nil {
		return out.finish(ctx, src, err)
	}
	return out.run(ctx, src)
}

// errLimitReached ends the scan of a partition.
var errLimitReached = errors.New("the read has reached its limit")

// bucketSource reads partitions from a bucket. A log is one partition. bucketLog and bucketTopic add what
// each says at the end.
type bucketSource struct {
	out        *readOutput
	partitions []*partitionScan

	take  func(page) error // set by read
	entry [1]wpd.Entry     // the memory of each page
}

func newBucketSource(out *readOutput, b *offline.Bucket, partitions []bucketPartition) *bucketSource {
	src := &bucketSource{out: out}
	for _, p := range partitions {
		src.partitions = append(src.partitions, newPartitionScan(b, p, out))
	}
	return src
}

func (b *bucketSource) locate(ctx context.Context) error {
	return topicio.Each(ctx, len(b.partitions), func(ctx context.Context, i int) error { return b.partitions[i].locate(ctx) })
}

func (b *bucketSource) read(ctx context.Context, take func(page) error) (err error) {
	b.take = take
	if len(b.partitions) == 1 { // no entry waits for another partition, so none is copied
		p := b.partitions[0]
		err = p.scan(ctx, func(item *scanned) error { return b.pass(ctx, p, item) })
	} else {
		err = b.merge(ctx)
	}
	if filter := b.out.options.Filter; filter != nil {
		b.out.warnings = filter.Warnings()
	}
	if errors.Is(err, errLimitReached) {
		return nil
	}
	return err
}

// pass passes on an item of a partition. It runs in the order of the output, so the filter counts
// nothing that was only read ahead.
func (b *bucketSource) pass(ctx context.Context, p *partitionScan, item *scanned) error {
	out, s := b.out, b.out.options
	switch {
	case item.loss != nil:
		return b.take(page{loss: item.loss})
	case item.missed != nil:
		return b.reportMissed(p, item.missed)
	}
	b.entry[0] = item.Entry
	entries := b.entry[:]
	if s.Filter != nil {
		m := api.Match{Entry: fragment.Entry{Headers: item.Headers, Data: item.Data}, LSN: item.LSN, Time: fragment.Micros(item.Time.UnixMicro())}
		matched, err := s.Filter.Match(m)
		if err = cmp.Or(p.describe(err), ctx.Err()); err != nil {
			return err
		}
		out.counts = s.Filter.Counts()
		if !matched || s.CountOnly {
			entries = nil
		}
	}
	if err := b.take(page{entries: entries, partition: p.Number}); err != nil {
		return err
	}
	p.passed = item.LSN + 1
	if s.Limit != 0 && max(out.count, out.counts.Matched) == s.Limit {
		return errLimitReached
	}
	return nil
}

// reportMissed reports expired tombstones as a node's reader does. An error ends the read.
func (b *bucketSource) reportMissed(p *partitionScan, missed *wpd.MissedDeletionsError) error {
	switch {
	case b.out.isTopic:
		return b.out.missedInPartition(p.Number, missed.Tombstone)
	case b.out.options.Strict:
		return missed
	}
	b.out.missedDeletions(missed.Tombstone)
	return nil
}

// bucketLog is the source of a log in a bucket.
type bucketLog struct{ *bucketSource }

// next returns the LSN at which the read would go on.
func (b bucketLog) next() wpd.LSN {
	p := b.partitions[0]
	return cmp.Or(p.passed, p.lowest)
}

func (b bucketLog) checkEnd(context.Context) error {
	out := b.out
	s := out.options
	p := b.partitions[0]
	end := s.To
	if !s.Until.IsZero() {
		end = b.next()
	}
	if p.cleaning.To > end && out.mayLackKeys(p.lowest, end) {
		if err := out.endedInCleanedPart(p.overtaken()); err != nil {
			return err
		}
	}
	wantsTheEnd := !out.limited() && !p.reachedUntil && (s.To == 0 || s.To > p.Log.Stable())
	if at := max(b.next(), p.Log.Stable()); wantsTheEnd && at < p.Log.End {
		out.failIfStrict(errCutShort)
		out.lastNote = func() { notice.OpenTransaction(s.Streams.Err, p.Log.Name, at, p.Log.End) }
	}
	return nil
}

func (b bucketLog) stopped(err error) error {
	b.out.tracked = b.partitions[0].deletions.tracked
	return b.out.stoppedInLog(b.next(), err)
}

// bucketTopic is the source of a topic in a bucket.
type bucketTopic struct{ *bucketSource }

func (b bucketTopic) checkEnd(context.Context) error {
	out := b.out
	if out.limited() {
		return nil
	}
	var held []string
	inside, overtaken := false, false
	for _, p := range b.partitions {
		end := cmp.Or(out.options.To, p.Log.End)
		if p.reachedUntil {
			end = cmp.Or(p.passed, p.start)
		}
		if at := max(p.Log.Stable(), p.start); at < min(end, p.Log.End) {
			held = append(held, heldAt(p.Number, at, p.Log.End))
		}
		if p.cleaning.To > end {
			inside = true
			overtaken = overtaken || p.overtaken()
		}
	}
	if err := out.w.Flush(); err != nil {
		return err
	}
	out.progress.Clear()
	out.noteHeld(held)
	if inside && out.bounded() {
		return out.endedInCleanedPart(overtaken)
	}
	return nil
}

func (b bucketTopic) stopped(err error) error {
	said := b.out.done()
	if b.out.count > 0 && !errors.Is(err, errMissedDeletions) { // with a record, the start of every partition is known
		var all []topicio.Progress
		for _, p := range b.partitions {
			all = append(all, topicio.Progress{Partition: p.Number, Next: cmp.Or(p.passed, p.start), Deletions: p.deletions.tracked})
		}
		said += "; to go on: " + resumeOffsets(all)
	}
	fmt.Fprintln(b.out.streams.Err, said)
	if errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.BeyondTailError](err) {
		return exit.Advise(err, "wpd log list with the same --bucket shows the LSNs of each partition; an offset is an LSN less 1")
	}
	return b.out.partial(err)
}
