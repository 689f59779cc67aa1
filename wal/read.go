package wal

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/reading"
)

// Read implements logservice.Reads.
func (s *Service) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return s.read(ctx, r, false)
}

// ReadUntilMoved is Read for a caller that can also read at other nodes. When a following stream
// reaches the tail while another node writes the log with journals, Next returns an
// *api.ElsewhereError: that node has entries before they are uploaded. The stream stays usable.
func (s *Service) ReadUntilMoved(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return s.read(ctx, r, true)
}

func (s *Service) read(ctx context.Context, r api.ReadRequest, redirects bool) (api.Stream, error) {
	if r.Level.Uploaded {
		return nil, fmt.Errorf("%w: the level 'uploaded' is for the tail, not for a read", api.ErrInvalid)
	}
	l, err := s.logs.acquire(ctx, r.Log)
	if err != nil {
		return nil, err
	}
	defer l.release()
	return s.reads.Read(ctx, l.read, r, redirects)
}

// Tail returns the tail and an upper bound of its age: the time since it was known to be current. The age is
// math.MaxInt64 if it is unknown.
func (s *Service) Tail(ctx context.Context, id fragment.LogID, level api.Level) (tail fragment.LSN, age time.Duration, err error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return 0, 0, err
	}
	defer l.release()
	return s.reads.Tail(ctx, l.read, level)
}

// Rows returns up to most index rows of a log, beginning with the one that holds from. It reads no entries. An empty result
// means that this node does not know that LSN yet. Errors: *api.TrimmedError (the row is gone), ErrDeleted, ErrUnavailable.
func (s *Service) Rows(ctx context.Context, id fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return nil, err
	}
	defer l.release()
	return s.reads.Rows(ctx, l.read, from, most)
}

// Reads returns what serves this node's reads.
func (s *Service) Reads() *reading.Service { return s.reads }

// CachedSlice is segment.Cache.Peek of the node's cache.
func (s *Service) CachedSlice(e fragment.Epoch, n uint64, log fragment.LogID) []fragment.Batch {
	return s.cache.Peek(e, n, log)
}

// UploadChain serves another node's request to upload a chain of this node.
func (s *Service) UploadChain(ctx context.Context, e fragment.Epoch) error {
	return s.chains.Upload(ctx, e)
}

// Prefetched is how many bytes all readers have fetched ahead.
func (s *Service) Prefetched() int64 { return s.reads.Prefetched() }

// Feed streams the durable fragments of a chain that this node writes to another node. Messages have at most
// segment.FeedFrameMax bytes; they are shared and must not be changed. Errors: that of send or ctx; api.ErrMoved if the
// chain has ended or is not this node's; *api.BusyError if send is too slow or there are too many feeds.
func (s *Service) Feed(ctx context.Context, epoch fragment.Epoch, subscription *segment.FeedSubscription, send func(message []byte) error) error {
	return s.chains.Feed(ctx, epoch, subscription, send)
}

// OwnerTail returns the linearizable tail of a log that this node writes or that has no writer. It first waits for the tail
// to reach known; see Peers.Tail. Errors: *api.ElsewhereError, and those of Tail.
func (s *Service) OwnerTail(ctx context.Context, id fragment.LogID, known fragment.LSN) (fragment.LSN, error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return 0, err
	}
	defer l.release()
	if err := s.current(ctx, l); err != nil {
		return 0, err
	}
	if err := s.reads.AwaitLanded(ctx, l.read, known); err != nil {
		return 0, err
	}
	tail, err := l.read.Tail()
	l.Upload(tail) // the caller reads the entries from the bucket
	return tail, err
}

// logWriter implements reading.Writer.
type logWriter struct {
	s *Service
	*log
}

func (w logWriter) Load(ctx context.Context, at chains.Location) (bool, error) {
	if at.Mine == nil {
		return w.s.loadFree(ctx, w.log, at)
	}
	_, err := w.s.attached(ctx, w.log, w.handoverCount()) // the attach was committed, but its result was lost
	return false, err
}

func (w logWriter) Current(ctx context.Context) error { return w.s.current(ctx, w.log) }

func (w logWriter) Forget() { w.s.logs.forget(w.log) }

// Assigned is the next LSN to give out.
func (l *log) Assigned() fragment.LSN {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.assigned
}

// Upload starts an upload if some entries before lsn are only in journals.
func (l *log) Upload(lsn fragment.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.chain; c != nil && c.Journaled() && l.read.Uploaded() < min(lsn, l.assigned) {
		c.Writer.Upload(l.last)
	}
}
