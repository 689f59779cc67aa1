package export

import (
	"context"
	"fmt"
	"iter"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// Source is the log to export.
type Source interface {
	// Bounds returns the LSNs that the log has now.
	Bounds(ctx context.Context) (Range, error)
	// Read yields the entries of a range, with the chunks of large values. An error ends it, unless it is a *wpd.DataLossError.
	Read(ctx context.Context, r Range) iter.Seq2[wpd.Entry, error]
	// Cleaned says how far compaction by key has got.
	Cleaned(ctx context.Context) (wpd.CleaningInfo, error)
	// Incarnation returns the id of the cluster's incarnation.
	Incarnation(ctx context.Context) (uint64, error)
	// Skips reports whether a read may pass over the last LSNs of a range, which are markers or aborted entries.
	Skips() bool
	// EndsAtTransaction reports whether an open transaction has ended the last Bounds.
	EndsAtTransaction() bool
	// Undecided returns the LSNs that reads have skipped since the last Bounds, although they may yet be committed.
	// Only a backup has those: its open transactions count as aborted, but a later run may have their commits.
	Undecided() []Range
	// MayLag reports whether Bounds may lack entries that were acknowledged before the call.
	MayLag() bool
	// MayBeIncomplete reports whether journals may have acknowledged entries beyond the last Bounds.
	MayBeIncomplete() bool
}

// FromLog reads through a node. It sees every entry that was acknowledged before Bounds was called,
// up to the oldest open transaction.
func FromLog(log *wpd.Log) Source { return &logSource{log: log} }

type logSource struct {
	log  *wpd.Log
	held bool // an open transaction has ended the last Bounds
}

func (s *logSource) Bounds(ctx context.Context) (Range, error) {
	info, err := s.log.KnownInfo(ctx)
	if err != nil {
		return Range{}, err
	}
	tail, err := s.log.Stable(ctx, wpd.Linearizable())
	s.held = err == nil && tail < info.Tail
	return Range{info.First, tail}, err
}

func (s *logSource) Read(ctx context.Context, r Range) iter.Seq2[wpd.Entry, error] {
	// Only the exporter knows which values its files hold: see checkingDeletions.
	return s.log.Read(ctx, wpd.From(r.From), wpd.To(r.To), wpd.AtLeast(r.To-1), wpd.AllowIncomplete(), wpd.OnWarning(func(error) {}), api.AsStored)
}

func (s *logSource) Cleaned(ctx context.Context) (wpd.CleaningInfo, error) {
	info, err := s.log.KnownInfo(ctx)
	return info.Cleaning, err
}

// A read with AtLeast never ends before that LSN.
func (*logSource) Skips() bool { return true }

func (s *logSource) EndsAtTransaction() bool { return s.held }

func (*logSource) Undecided() []Range { return nil }

func (*logSource) MayLag() bool { return false }

func (*logSource) MayBeIncomplete() bool { return false }

func (s *logSource) Incarnation(ctx context.Context) (id uint64, _ error) {
	r, err := s.log.Reader(ctx, wpd.Tail, wpd.AllowStale(), wpd.AllowIncomplete(), api.WithIncarnation(&id))
	if err != nil {
		return 0, err
	}
	return id, r.Close()
}

// FromBucket reads a log of b without a node. A Bucket shows the logs as they were when it was
// opened, so every Bounds after the first opens store again.
func FromBucket(b *offline.Bucket, log *offline.Log, store *blobstore.Bucket, o offline.Options) Source {
	return &bucketSource{bucket: b, log: log, store: store, opts: o}
}

type bucketSource struct {
	bucket *offline.Bucket
	log    *offline.Log
	store  *blobstore.Bucket
	opts   offline.Options
	used   bool
	met    wpd.CleaningInfo // by the reads since the last Bounds

	unmarked  []api.Extent // by those reads, and not yet in undecided
	undecided ranges
}

func (s *bucketSource) Bounds(ctx context.Context) (Range, error) {
	if s.used {
		o := s.opts
		o.Previous = s.bucket
		b, err := offline.Open(ctx, s.store, o)
		if err != nil {
			return Range{}, err
		}
		if b.Cluster() != s.bucket.Cluster() {
			return Range{}, &wpd.WrongClusterError{Have: b.Cluster()}
		}
		log, err := b.Find(fmt.Sprintf("@%d", s.log.ID))
		if err != nil {
			return Range{}, err
		}
		s.bucket, s.log = b, log
	}
	s.used = true
	s.met = wpd.CleaningInfo{}
	s.unmarked = nil
	s.undecided = nil
	return Range{s.log.First, s.log.Stable()}, nil
}

func (s *bucketSource) Undecided() []Range {
	for _, x := range s.unmarked {
		s.undecided.add(Range{x.From, x.To})
	}
	s.unmarked = s.unmarked[:0]
	return s.undecided
}

func (s *bucketSource) Skips() bool { return s.log.Transactional() }

func (s *bucketSource) EndsAtTransaction() bool { return s.log.Stable() < s.log.End }

func (*bucketSource) MayLag() bool { return true }

func (s *bucketSource) MayBeIncomplete() bool { return s.log.MayBeIncomplete }

func (s *bucketSource) Incarnation(ctx context.Context) (uint64, error) {
	var last uint64
	for key, err := range s.store.List(ctx, fragment.IncarnationsPrefix(), "") {
		if err != nil {
			return 0, err
		}
		if n, err := fragment.ParseIncarnationKey(key); err == nil { // wpd verify reports the others
			last = n
		}
	}
	history, err := positions.ReadHistory(ctx, s.store, last)
	if err != nil {
		return 0, err
	}
	return history.Current(), nil
}

func (s *bucketSource) Cleaned(context.Context) (wpd.CleaningInfo, error) {
	part := s.log.Import.CleanedWith(s.log.Base, s.log.First).Before(s.log.End)
	if s.met.To >= part.To {
		return s.met, nil
	}
	return wpd.CleaningInfo{To: part.To, DroppedTombstone: part.Dropped}, nil
}

func (s *bucketSource) Read(ctx context.Context, r Range) iter.Seq2[wpd.Entry, error] {
	o := offline.ReadOptions{From: r.From, To: r.To, Cleaning: &s.met, Unmarked: &s.unmarked}
	if r.To == s.log.End {
		o.To = 0 // only a read without an end reports that the end of the log is lost
	}
	return func(yield func(wpd.Entry, error) bool) {
		for e, err := range s.bucket.Read(ctx, s.log, o) {
			if err == nil && e.LSN >= r.To { // a cleaning has moved the end
				return
			}
			if !yield(wpd.Entry{LSN: e.LSN, Time: e.Time, Headers: e.Headers, Data: e.Data}, err) {
				return
			}
		}
	}
}
