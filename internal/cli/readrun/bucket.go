package readrun

import (
	"cmp"
	"context"
	"errors"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// FromBucket writes the entries that a bucket has of a log, without a node. It cannot follow
// the log, start at its tail, or promise that the entries are recent.
func FromBucket(ctx context.Context, b *offline.Bucket, l *offline.Log, s *Options) error {
	o := offline.ReadOptions{To: s.To}
	switch s.From.Kind {
	case cmdline.PlaceLSN:
		o.From = wpd.LSN(s.From.N)
	case cmdline.PlaceLast:
		o.Last = s.From.N
	}
	if err := leaveChunksOutOfLast(ctx, b, l, &o); err != nil {
		return err
	}
	out := newReadOutput(s)
	out.takeValuesFromBucket(ctx, b, l)
	out.values.skipsTrimmed = s.startsAtWhatIsLeft()
	info := l.Info()
	var met wpd.CleaningInfo
	o.Cleaning = &met
	deletions := newBucketDeletions(out, info, &met)
	next, err := s.copyOffline(ctx, b, l, o, out, deletions)
	if err == nil {
		err = deletions.check(next)
	}
	end := next
	if s.Until.IsZero() {
		end = s.To
	}
	if err == nil && met.To > end && out.mayLackKeys(max(o.From, l.First), end) {
		err = out.endedInCleanedPart(met.To > info.Cleaning.To)
	}
	wantsTheEnd := s.Limit == 0 && s.Until.IsZero() && (s.To == 0 || s.To > l.Stable())
	if err == nil && wantsTheEnd {
		if max(next, l.Stable()) < l.End {
			out.failIfStrict(errCutShort)
		}
		defer notice.OpenTransaction(s.Streams.Err, l.Name, max(next, l.Stable()), l.End)
	}
	if s.Filter != nil {
		out.warnings = s.Filter.Warnings()
	}
	return out.end(l.Ref(), next, err)
}

// copyOffline writes what the bucket has of a log, and returns the LSN behind
// what was written.
func (s *Options) copyOffline(ctx context.Context, b *offline.Bucket, l *offline.Log, o offline.ReadOptions, out *readOutput, deletions *bucketDeletions) (next wpd.LSN, err error) {
	next = max(o.From, l.First)
	// Losses wait for the next entry. If that is from before the start, so were they.
	var losses []error
	tell := func() (err error) {
		for _, loss := range losses {
			err = errors.Join(err, out.lost(loss))
		}
		losses = nil
		return err
	}
	for e, err := range b.Read(ctx, l, o) {
		switch {
		case errs.Has[*wpd.DataLossError](err):
			losses = append(losses, err)
			continue
		case err != nil:
			return next, errors.Join(err, tell())
		case s.From.Kind == cmdline.PlaceTime && e.Time.Before(s.From.Time):
			losses = nil
			deletions.start.from = e.LSN + 1
			continue
		case e.LSN == l.First:
			deletions.start.hasFirst = true
		}
		if err := cmp.Or(tell(), deletions.check(next)); err != nil {
			return next, err
		}
		if !s.Until.IsZero() && !e.Time.Before(s.Until) { // times never decrease within a log
			return next, nil
		}
		if largevalue.IsChunk(e.Headers) {
			next = e.LSN + 1
			continue
		}
		entries := []wpd.Entry{{LSN: e.LSN, Time: e.Time, Headers: e.Headers, Data: e.Data}}
		if s.Filter != nil {
			m := api.Match{Entry: fragment.Entry{Headers: e.Headers, Data: e.Data}, LSN: e.LSN, Time: fragment.Micros(e.Time.UnixMicro())}
			matched, err := s.Filter.Match(m)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return next, err
			}
			out.counts = s.Filter.Counts()
			if !matched || s.CountOnly {
				entries = nil
			}
		}
		if err := out.write(entries); err != nil {
			return next, err
		}
		next = e.LSN + 1
		if s.Limit != 0 && max(out.count, out.counts.Matched) == s.Limit {
			break
		}
	}
	return next, tell()
}
