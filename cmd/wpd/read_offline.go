package main

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// readFromBucket writes the entries that a bucket has of a log, without a node. It cannot follow
// the log, start at its tail, or promise that the entries are recent.
func readFromBucket(ctx context.Context, b *offline.Bucket, l *offline.Log, s *selection) error {
	o := offline.ReadOptions{To: s.to}
	switch s.from.kind {
	case placeLSN:
		o.From = wpd.LSN(s.from.n)
	case placeLast:
		o.Last = s.from.n
	}
	out := newReadOutput(s)
	info := offlineLogInfo(l)
	out.deletions = deletionCheck{
		info: func(context.Context) (wpd.LogInfo, error) { return info, nil }, from: max(o.From, l.First), began: time.Now(), resumes: s.from.kind == placeLSN,
	}
	var met wpd.CleaningInfo
	o.Cleaning = &met
	next, err := s.copyOffline(ctx, b, l, o, out)
	end := next
	if s.until.IsZero() {
		end = s.to
	}
	if err == nil && met.To > end && out.mayLackKeys(max(o.From, l.First), end) {
		err = out.endedInCleanedPart(met.To > info.Cleaning.To)
	}
	if met.DroppedTombstone > info.Cleaning.DroppedTombstone { // a cleaning has overtaken the read
		info.Cleaning.Time, info.Cleaning.DroppedTombstone = time.Now(), met.DroppedTombstone
	}
	if s.from.kind == placeTime && out.deletions.missedSince(s.from.time, info) {
		out.missedDeletions(info.Cleaning.DroppedTombstone)
	} else {
		out.checkDeletions(ctx, next)
	}
	if err == nil && s.limit == 0 && s.until.IsZero() && (s.to == 0 || s.to > l.Stable()) {
		if max(next, l.Stable()) < l.End {
			out.failIfStrict(errCutShort)
		}
		defer noteHeld(s.streams.Err, l.Name, max(next, l.Stable()), l.End)
	}
	if s.filter != nil {
		out.warnings = s.filter.Warnings()
	}
	return out.end(l.Ref(), next, err)
}

// copyOffline writes what the bucket has of a log, and returns the LSN behind
// what was written.
func (s *selection) copyOffline(ctx context.Context, b *offline.Bucket, l *offline.Log, o offline.ReadOptions, out *readOutput) (next wpd.LSN, err error) {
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
		case s.from.kind == placeTime && e.Time.Before(s.from.time):
			losses = nil
			out.deletions.from = e.LSN + 1
			continue
		case e.LSN == l.First:
			out.deletions.hasFirst = true
		}
		if err := tell(); err != nil {
			return next, err
		}
		if !s.until.IsZero() && !e.Time.Before(s.until) { // times never decrease within a log
			return next, nil
		}
		entries := []wpd.Entry{{LSN: e.LSN, Time: e.Time, Headers: e.Headers, Data: e.Data}}
		if s.filter != nil {
			m := api.Match{Entry: fragment.Entry{Headers: e.Headers, Data: e.Data}, LSN: e.LSN, Time: fragment.Micros(e.Time.UnixMicro())}
			matched, err := s.filter.Match(m)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return next, err
			}
			if out.counts = s.filter.Counts(); !matched || s.countOnly {
				entries = nil
			}
		}
		if err := out.write(entries); err != nil {
			return next, err
		}
		if next = e.LSN + 1; s.limit != 0 && max(out.count, out.counts.Matched) == s.limit {
			break
		}
	}
	return next, tell()
}
