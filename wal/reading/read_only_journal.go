package reading

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
)

// The bucket may lack acknowledged entries of an unsealed journal chain. A read-only instance never shows the records in
// the journals, because they may not be committed. It learns from them which fragment the newest record belongs to, and
// waits until the bucket has that fragment or the chain is sealed.

const (
	// journalLookTimeout bounds one look at the journals. It ends before its callers do, so they learn why it has failed.
	journalLookTimeout = 3 * time.Second
	// journalLookPause is the delay before a look that has failed is repeated.
	journalLookPause = 250 * time.Millisecond
)

// noJournalsError refuses a call that needs a journal log's tail, at an instance that cannot look at the journals.
type noJournalsError struct{ log string }

func (e *noJournalsError) Error() string {
	return fmt.Sprintf("this read-only instance cannot tell where log %q ends, because the journal buckets may have entries that are not uploaded: "+
		"give it the writer's journal_buckets, or send the call to the writer", e.log)
}

func (e *noJournalsError) Unwrap() error { return api.ErrReadOnly }

// notUploadedError means that the bucket was not shown in time to have all that the journals hold.
type notUploadedError struct {
	log    string
	epoch  fragment.Epoch
	reason error
}

func (e *notUploadedError) Error() string {
	return fmt.Sprintf("%v: this read-only instance cannot tell where log %q on chain %d ends: %v", api.ErrUnavailable, e.log, uint64(e.epoch), e.reason)
}

func (e *notUploadedError) Unwrap() error { return api.ErrUnavailable }

// awaitsUploads reports whether this is a read-only instance, and the log is on a journal chain.
func (s *Service) awaitsUploads(l *Log) bool {
	if !s.meta.ReadOnly {
		return false
	}
	st, err := s.chains.Locate(l.id)
	return err == nil && st.Chain != nil && st.Chain.Kind == fsm.KindJournal
}

// awaitJournaled waits until the bucket has every record of journal chain c that was committed before the call. That holds
// only if metadata from after its return show the chain unsealed, because the journals of a sealed chain are deleted.
// Errors: errUnfollowed, *notUploadedError.
func (f *follow) awaitJournaled(ctx context.Context, log string, c *fsm.Chain) error {
	ctx, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	defer context.AfterFunc(f.ctx, cancel)()
	f.enter()
	defer f.leave()
	newest, err := f.newestInJournals(ctx, c)
	if err == nil {
		err = f.awaitFragment(ctx, newest)
	}
	switch {
	case err == nil:
		return nil
	case f.ctx.Err() != nil:
		return errUnfollowed
	}
	return &notUploadedError{log: log, epoch: f.epoch, reason: err}
}

// newestInJournals looks at the journals until that succeeds or ctx ends. Concurrent callers share the looks.
func (f *follow) newestInJournals(ctx context.Context, c *fsm.Chain) (uint64, error) {
	look := func() (uint64, error) {
		ctx, cancel := context.WithTimeout(f.ctx, journalLookTimeout)
		defer cancel()
		return f.s.cfg.Journals(ctx, c.Epoch, c.JournalNonce, c.JournalBuckets)
	}
	members := len(c.JournalBuckets)
	failure := fmt.Errorf("%d of its %d journal buckets must answer, and fewer have done so in time", journal.FenceQuorum(members), members)
	for {
		newest, err := f.looks.do(ctx, f.s.tasks, look)
		if err == nil {
			return newest, nil
		}
		if ctx.Err() == nil {
			failure = err
		}
		if retry.Sleep(ctx, journalLookPause) != nil {
			return 0, failure
		}
	}
}

// awaitFragment waits until the polls have found fragment n. The caller has called enter.
func (f *follow) awaitFragment(ctx context.Context, n uint64) error {
	for {
		f.mu.Lock()
		if f.grown == nil {
			f.grown = make(chan struct{})
		}
		grown := f.grown
		f.mu.Unlock()
		if f.chain.Durable() >= n {
			return nil
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return fmt.Errorf("its journal buckets have entries of fragment %d, which is not in the bucket yet: "+
				"the writer has stopped or cannot upload, or this instance cannot read the bucket", n)
		}
	}
}

// grewLocked wakes awaitFragment.
func (f *follow) grewLocked() {
	f.s.Grew()
	if f.grown != nil {
		close(f.grown)
		f.grown = nil
	}
}

// markComplete records that the chain's view has every record that was committed before a time.
func (f *follow) markComplete(at time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.After(f.complete) {
		f.complete = at
	}
}

// completeAsOf returns the latest time of markComplete; zero if there is none.
func (f *follow) completeAsOf() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.complete
}

// startInUploaded is startOf without journal buckets, for a read that asks for no freshness. It returns refusal if entries
// that are not uploaded could make the start wrong. A follower that starts some entries early misses nothing.
func (s *Service) startInUploaded(ctx context.Context, l *Log, r api.ReadRequest, refusal error) (start, tail fragment.LSN, err error) {
	if tail, _, err = s.Tail(ctx, l, api.Level{MaxLag: anyLag}); err != nil {
		return 0, 0, err
	}
	if start, err = s.Position(ctx, l, r, tail); err != nil {
		return 0, 0, err
	}
	usable := r.Follow
	if r.From == api.FromTime {
		usable = start < tail
	}
	if !usable {
		return 0, 0, refusal
	}
	return start, tail, nil
}

// awaitUploadOf is Reach without journal buckets. It returns refusal unless the bucket reaches lsn soon.
func (s *Service) awaitUploadOf(ctx context.Context, l *Log, lsn fragment.LSN, refusal error) error {
	ctx, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	err := s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool { return durable >= lsn })
	if err != nil && ctx.Err() != nil {
		return refusal
	}
	return err
}

// refresh makes the view as fresh as the stream's level asks. atEnd says that the stream ends unless that finds more.
//
// A wait for an upload can take longer than the allowed lag, and on a busy log it brings new entries each time. A stream
// would then never end. So after such a wait it reads on for as long as it has waited.
func (st *stream) refresh(ctx context.Context, atEnd bool) error {
	s, most := st.s, st.r.Level.MaxLag
	fresh := s.fresh
	if atEnd {
		fresh = s.freshTail
	}
	hasLimit := atEnd || most > 0
	if !hasLimit || !s.awaitsUploads(st.l) {
		return fresh(ctx, st.l, most)
	}
	began := time.Now()
	if began.Before(st.freshUntil) && (st.freshAtEnd || !atEnd) {
		return nil
	}
	if err := fresh(ctx, st.l, most); err != nil {
		return err
	}
	st.freshUntil = time.Now().Add(time.Since(began))
	st.freshAtEnd = atEnd
	return nil
}
