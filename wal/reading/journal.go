package reading

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// recentChunkBytes bounds a chunk of batches that are not uploaded, as a fragment bounds a slice.
const recentChunkBytes = 1 << 20

// recentAt returns the place of the first recent batch that ends after lsn.
func (l *Log) recentAt(lsn fragment.LSN) int {
	return sort.Search(len(l.recent), func(i int) bool { return l.recent[i].To() > lsn })
}

func (l *Log) uploadedLocked() fragment.LSN {
	if len(l.recent) > 0 {
		return l.recent[0].From()
	}
	return l.durable
}

// Uploaded is the LSN after the last entry that is known to be in the bucket.
func (l *Log) Uploaded() fragment.LSN {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.uploadedLocked()
}

// backlog returns the uploaded tail, and the size of the batches behind it.
func (l *Log) backlog() (uploaded fragment.LSN, bytes uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.recent {
		bytes += uint64(b.Len())
	}
	return l.uploadedLocked(), bytes
}

// recentFrom returns some batches from lsn on, if that is not uploaded; and the uploaded tail.
func (l *Log) recentFrom(lsn fragment.LSN) (batches []fragment.Batch, uploaded fragment.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if uploaded = l.uploadedLocked(); lsn < uploaded {
		return nil, uploaded
	}
	from := l.recentAt(lsn)
	to := from
	for bytes := 0; to < len(l.recent) && bytes < recentChunkBytes; to++ {
		bytes += l.recent[to].Len()
	}
	return slices.Clone(l.recent[from:to]), uploaded
}

// recentAtTime narrows the range [lo, hi) in which the first entry of time t or later lies, to
// one that is uploaded or empty.
func (l *Log) recentAtTime(lo, hi fragment.LSN, t fragment.Micros) (fragment.LSN, fragment.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == 0 {
		return lo, hi
	}
	i := sort.Search(len(l.recent), func(i int) bool { return l.recent[i].Time() >= t })
	if i == 0 {
		return lo, min(hi, max(lo, l.recent[0].From()))
	}
	lsn := min(hi, max(lo, l.recent[i-1].To()))
	return lsn, lsn
}

// AwaitUploaded waits until the entries before lsn are in the bucket.
func (s *Service) AwaitUploaded(ctx context.Context, l *Log, lsn fragment.LSN) error {
	err := s.awaitTail(ctx, l, 0, func(fragment.LSN) bool {
		l.writer.Upload(lsn)
		return l.Uploaded() >= lsn
	})
	if err != nil && ctx.Err() != nil {
		return chains.StoreError(err, "wait until log %q is uploaded up to LSN %d", l.name, lsn-1)
	}
	return err
}

// uploadedTail is Tail for api.Level.Uploaded.
func (s *Service) uploadedTail(ctx context.Context, l *Log, level api.Level) (fragment.LSN, time.Duration, error) {
	lsn := level.AtLeast
	level.Uploaded = false
	if !s.meta.ReadOnly && level.MaxLag == 0 { // what is only in journals does not count
		level.MaxLag = anyLag
	}
	tail, age, err := s.Tail(ctx, l, level)
	if err != nil {
		return 0, 0, err
	}
	if lsn != 0 {
		if err := s.AwaitUploaded(ctx, l, lsn+1); err != nil {
			return 0, 0, err
		}
		if err := s.meta.RetryStale(ctx, func() error { return s.unlessLost(ctx, l, lsn) }); err != nil {
			return 0, 0, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) > 0 {
		return l.uploadedLocked(), age, nil
	}
	return max(tail, lsn+1), age, nil
}

// unlessLost returns an *api.DataLossError if the tail has passed lsn only because that entry was declared
// lost.
func (s *Service) unlessLost(ctx context.Context, l *Log, lsn fragment.LSN) error {
	at, rows, err := s.rows(ctx, l, lsn, 1)
	switch {
	case errs.Has[*api.TrimmedError](err):
		return nil
	case err != nil || len(rows) == 0 || !rows[0].Lost:
		return err
	}
	return &api.DataLossError{
		Log: l.id, From: rows[0].First, To: rows[0].End(), Object: fragment.ChainKey(at.view.Chain.Epoch, rows[0].N),
		Err: errors.New("the bucket does not have these entries"),
	}
}

// redirectPause is the time between two redirects of a stream to the same chain.
const redirectPause = 5 * time.Second

// redirect returns the error that wal.Service.ReadUntilMoved describes, if it is due.
func (st *stream) redirect() error {
	if !st.redirects || st.l.home() != nil {
		return nil
	}
	at, err := st.s.chains.Locate(st.l.id)
	if err != nil || at.Chain == nil || at.Chain.Kind != fsm.KindJournal ||
		at.Chain.Epoch == st.redirectedTo && time.Since(st.redirectedAt) < redirectPause {
		return nil
	}
	if err = st.s.chains.Elsewhere(at); err != nil {
		st.redirectedTo, st.redirectedAt = at.Chain.Epoch, time.Now()
	}
	return err
}

// awaitJournalSeal is newestInBucket for a journal chain, whose tail the bucket does not prove:
// only its writer knows it, or its committed seal.
func (s *Service) awaitJournalSeal(ctx context.Context, l *Log, c *fsm.Chain) error {
	if c.State == fsm.ChainOpen {
		return fmt.Errorf("%w: log %q may have entries in the journals of chain %d", errSilent, l.name, uint64(c.Epoch))
	}
	return s.awaitSeal(ctx, l, c.Epoch)
}
