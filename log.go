package wpd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"sync"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Log is the handle of one log. It is bound to the log's id: once the log is deleted, every call
// returns ErrDeleted, even if a new log has the name. A handle does not need to be closed. After
// Client.Close, its calls return ErrClosed. It is safe for concurrent use.
type Log struct {
	client *Client
	name   string
	id     LogID
	warned warningTimes
	reads  *logReads
}

// Name returns the log's name.
func (l *Log) Name() string { return l.name }

// ID returns the log's id, which no other log of its cluster will ever have. To tell logs of different
// buckets apart, see CheckOrigin.
func (l *Log) ID() LogID { return l.id }

// Info describes the log as it is now. If neither its writer nor a successor confirms the tail within
// 2 s, it sets TailUnconfirmed, where Tail would fail. The log's size comes from the object store. Errors:
// ErrDeleted; ErrUnavailable while the store does not answer.
func (l *Log) Info(ctx context.Context) (LogInfo, error) {
	if err := l.client.check(); err != nil {
		return LogInfo{}, err
	}
	return logservice.Describe(ctx, l.client.service, l.id)
}

// KnownInfo is Info with the tail that the node knows, as AllowStale is for a read. The tail may lack new entries.
func (l *Log) KnownInfo(ctx context.Context) (LogInfo, error) {
	if err := l.client.check(); err != nil {
		return LogInfo{}, err
	}
	return l.client.service.Info(ctx, l.id, api.WithSizes)
}

// Config returns the log's configuration. Unlike Info, it takes no longer for a large log. Errors: ErrDeleted, ErrUnavailable.
func (l *Log) Config(ctx context.Context) (LogConfig, error) {
	info, err := l.infoWithoutSizes(ctx)
	return info.Config, err
}

func (l *Log) infoWithoutSizes(ctx context.Context) (LogInfo, error) {
	if err := l.client.check(); err != nil {
		return LogInfo{}, err
	}
	return l.client.service.Info(ctx, l.id, api.WithoutSizes)
}

// Configure changes the configuration. It calls change to edit the current one, and calls it again
// if another client has changed the configuration meanwhile. An open writer keeps the limits that
// it was opened with. Errors: ErrInvalid, ErrDeleted.
func (l *Log) Configure(ctx context.Context, change func(*LogConfig)) error {
	for {
		info, err := l.infoWithoutSizes(ctx)
		if err != nil {
			return err
		}
		change(&info.Config)
		_, err = l.client.service.Configure(ctx, l.id, info.ConfigVersion, info.Config)
		if _, stale := errors.AsType[*StaleError](err); !stale {
			return err
		}
	}
}

// Tail returns the durable tail: the LSN after the last durable entry, or 1 for a log that never
// had one. It accepts only the freshness options: AllowStale, AtLeast, Linearizable and MaxLag. Errors:
// ErrInvalid (another option), ErrUnavailable (not confirmed, or older than MaxLag), ErrDeleted.
func (l *Log) Tail(ctx context.Context, opts ...ReadOption) (LSN, error) {
	return l.tail(ctx, false, opts)
}

// Stable is like Tail, but returns the first LSN of the oldest open transaction if there is one.
// Readers get no entry from there on until that transaction ends.
func (l *Log) Stable(ctx context.Context, opts ...ReadOption) (LSN, error) {
	return l.tail(ctx, true, opts)
}

func (l *Log) tail(ctx context.Context, stable bool, opts []ReadOption) (LSN, error) {
	if err := l.client.check(); err != nil {
		return 0, err
	}
	o := makeReadOptions(opts)
	if !onlyFreshness(o) {
		return 0, fmt.Errorf("%w: Tail takes only AllowStale, AtLeast, Linearizable and MaxLag", ErrInvalid)
	}
	level := o.Request.Level
	level.Stable = stable
	return l.awaitTail(ctx, level)
}

// Trim drops all entries before an LSN; it is durable on return. It does nothing if those entries are
// already trimmed. It does not split a large value: it drops less if a value begins earlier and
// either ends at or after that LSN or is still being appended. Errors: *BeyondTailError, *HeldError
// (also if the newest snapshot needs the entries), ErrDeleted. A primary should use Writer.Trim
// instead, which fails once a newer writer has fenced it.
func (l *Log) Trim(ctx context.Context, before LSN) error {
	if err := l.client.check(); err != nil {
		return err
	}
	return l.client.service.Trim(ctx, logservice.Trim{Log: l.id, Before: before})
}

// Producer returns the durable progress of a named producer. Errors: ErrNotFound, ErrDeleted.
func (l *Log) Producer(ctx context.Context, name string) (ProducerInfo, error) {
	if err := l.client.check(); err != nil {
		return ProducerInfo{}, err
	}
	return l.client.service.Producer(ctx, l.id, name)
}

// Producers lists the log's named producers with their progress, ordered by name. It ends after an
// error. Errors: those of Producer.
func (l *Log) Producers(ctx context.Context) iter.Seq2[ProducerInfo, error] {
	return pages(func(after string) ([]ProducerInfo, error) {
		if err := l.client.check(); err != nil {
			return nil, err
		}
		return l.client.service.Producers(ctx, l.id, after, 0)
	}, func(info ProducerInfo) string { return info.Name })
}

// DeleteProducer removes a named producer; it is durable on return. The producer's entries stay. A Writer
// that has it open ends with ErrUnknownProducer, and a later one of that name has Stored() == 0. See also
// LogConfig.ProducerExpiry. Errors: ErrNotFound, ErrInvalid, ErrDeleted, ErrUnavailable, ErrUncertain.
func (l *Log) DeleteProducer(ctx context.Context, name string) error {
	if err := l.client.check(); err != nil {
		return err
	}
	return l.client.service.DeleteProducer(ctx, l.id, name)
}

// Writer opens a writer; Close it when done. Without ProducerID, the writer gets an anonymous
// producer. A log has a limited number of those (4,096 by default), and one that is never closed
// counts until it has been idle for 10 seconds. Errors: *LimitError (too many named producers),
// *FencedError (the log is exclusive: see ReleaseExclusive), ErrInvalid (an option), ErrDeleted,
// ErrUnavailable.
func (l *Log) Writer(ctx context.Context, opts ...WriterOption) (*Writer, error) {
	if err := l.client.check(); err != nil {
		return nil, err
	}
	return openWriter(ctx, l, makeOptions(opts))
}

// ReleaseExclusive fences the log's exclusive writer, if one is still open, and lets
// ordinary writers be opened again. Writers that were fenced stay fenced. It does nothing
// to a log that is not exclusive. Errors: ErrDeleted, ErrUnavailable, ErrUncertain.
func (l *Log) ReleaseExclusive(ctx context.Context) error {
	if err := l.client.check(); err != nil {
		return err
	}
	return l.client.service.ReleaseExclusive(ctx, l.id)
}

// Reader opens a reader at a position; Close it when done. Without Follow it
// ends after all entries that were acknowledged before the call (see AllowStale). Errors: *TrimmedError,
// *BeyondTailError, *OpenTransactionError, ErrInvalid (position or option), ErrUnavailable (not
// confirmed, or older than MaxLag), ErrDeleted.
func (l *Log) Reader(ctx context.Context, p Position, opts ...ReadOption) (*Reader, error) {
	if err := l.client.check(); err != nil {
		return nil, err
	}
	o := makeReadOptions(opts)
	if err := checkBackward(o); err != nil {
		return nil, err
	}
	catchUp, err := newCatchUp(ctx, l, o)
	if err != nil {
		return nil, err
	}
	open := openCountingValues
	if o.Restore != nil {
		open = openRestoring
	}
	r, err := whileOpen(ctx, l.client, func(ctx context.Context) (*Reader, error) { return open(ctx, l, p, o) })
	if err != nil {
		return nil, err
	}
	r.warner = newWarner(l, p, o)
	r.catchUp = catchUp
	if o.Request.Backward {
		r.backward = &backwardState{}
		r.warner.deletions.StartBackward(p.from, r.pos)
	}
	if p.from == api.FromLSN || r.restorer != nil || r.backward != nil { // the program has, or gets, what came before
		r.noteReached(r.pos)
	}
	if o.Incarnation != nil {
		r.shareIncarnation(o.Incarnation)
	}
	r.shareHistory(r.pos)
	return r, nil
}

// Read returns the entries from a position on, as Reader does. It opens the reader when the loop
// starts, and closes it when the loop ends. An error ends the sequence, except that it continues
// after the lost entries of a *DataLossError.
//
// A read from Tail is opened by this call, so that its loop gets what is appended in between. If no
// loop follows, it stays open until ctx ends.
func (l *Log) Read(ctx context.Context, p Position, opts ...ReadOption) iter.Seq2[Entry, error] {
	open := func() (*Reader, error) { return l.Reader(ctx, p, opts...) }
	if p.from == api.FromTail {
		open = openNow(ctx, open)
	}
	return func(yield func(Entry, error) bool) {
		r, err := open()
		if err != nil {
			yield(Entry{}, err)
			return
		}
		defer r.Close()
		r.each(ctx, yield)
	}
}

// openNow calls open, and returns a function whose first call gives that result. Later calls open anew.
// The reader is closed if ctx ends before the first call.
func openNow(ctx context.Context, open func() (*Reader, error)) func() (*Reader, error) {
	r, err := open()
	take := context.AfterFunc(ctx, func() {
		if err == nil {
			_ = r.Close() // no caller has it
		}
	})
	return func() (*Reader, error) {
		if take() {
			return r, err
		}
		return open()
	}
}

// logReads is what a Log knows of the readers that were opened through it. It is safe for
// concurrent use.
type logReads struct {
	mu sync.Mutex
	// reached has the highest position of a reader in each incarnation of the cluster. It stays
	// empty for an embedded node, which does not outlive its incarnation.
	reached   map[uint64]LSN
	restorers map[*restorer]struct{} // of the open readers
}

func newLog(c *Client, name string, id LogID) *Log {
	return &Log{client: c, name: name, id: id, reads: &logReads{}}
}

// noteReached tells the reader's Log that the program may have the entries before next.
func (r *Reader) noteReached(next LSN) {
	if r.remote == nil || r.warner.options.AsStored {
		return
	}
	incarnation := r.remote.Incarnation()
	reads := r.warner.log.reads
	reads.mu.Lock()
	defer reads.mu.Unlock()
	if reads.reached == nil {
		reads.reached = map[uint64]LSN{}
	}
	reads.reached[incarnation] = max(reads.reached[incarnation], next)
}

// checkReadsKept fails if readers of l have got entries before next that a recovery has lost since.
// next must not be beyond the tail. The handle cannot tell whether the program has discarded those
// entries, so it never forgets them.
func (l *Log) checkReadsKept(ctx context.Context, next LSN) error {
	l.reads.mu.Lock()
	reached := maps.Clone(l.reads.reached)
	l.reads.mu.Unlock()
	for incarnation, position := range reached {
		_, err := l.awaitTail(ctx, api.Level{AtLeast: min(next, position) - 1, Incarnation: incarnation})
		if isOtherHistory(err) {
			return fmt.Errorf("%w: this Log has read entries from before a recovery of the cluster; "+
				"get a new one from Client.Log, and build the state anew: %w", ErrOtherLog, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *logReads) addRestorer(x *restorer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restorers == nil {
		s.restorers = map[*restorer]struct{}{}
	}
	s.restorers[x] = struct{}{}
}

func (s *logReads) removeRestorer(x *restorer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.restorers, x)
}

// noteValueError tells the readers with Restore if a trim has kept the program from reading the value at lsn.
func (s *logReads) noteValueError(lsn LSN, err error) {
	trimmed, ok := errors.AsType[*TrimmedError](err)
	if !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for x := range s.restorers {
		x.noteTrimmedValue(lsn, trimmed)
	}
}

// ErrNoEntry is returned by Log.Get for an LSN within the log that has no entry. Compaction by key has removed
// it, or it belongs to a transaction's marker, to an aborted transaction, or to a chunk of a large value.
var ErrNoEntry = errors.New("no entry")

// Get returns the entry at an LSN, in its own memory. It accepts only the options
// of Tail. Errors: *TrimmedError; *BeyondTailError (the log has not reached the LSN); ErrNoEntry;
// *OpenTransactionError; *DataLossError; *LargeValueError
// (OpenValue reads those too); ErrInvalid (LSN 0, or another option); ErrUnavailable; ErrDeleted.
func (l *Log) Get(ctx context.Context, lsn LSN, opts ...ReadOption) (Entry, error) {
	o := makeOptions(opts)
	if !onlyFreshness(o) {
		return Entry{}, fmt.Errorf("%w: Get takes only AllowStale, AtLeast, Linearizable and MaxLag", ErrInvalid)
	}
	return l.getEntry(ctx, lsn, o)
}

// getEntry is Get for options that may also have LargeValues.
func (l *Log) getEntry(ctx context.Context, lsn LSN, given api.ReaderOptions) (Entry, error) {
	e, err := l.get(ctx, lsn, given)
	if !errors.Is(err, io.EOF) {
		return e, err
	}
	// The LSN is at this node's tail, but the node may lag. A read beyond its tail makes it catch up.
	r, err := l.Reader(ctx, From(lsn+1), To(lsn+1), AllowStale(), AllowIncomplete())
	if err == nil {
		err = r.Close()
	}
	if err == nil || errs.Has[*TrimmedError](err) {
		e, err = l.get(ctx, lsn, given)
	}
	if errors.Is(err, io.EOF) || errs.Has[*BeyondTailError](err) {
		return Entry{}, &BeyondTailError{LSN: lsn, Tail: lsn}
	}
	return e, err
}

// get is one try of Get. It returns io.EOF if the LSN is the node's tail.
func (l *Log) get(ctx context.Context, lsn LSN, given api.ReaderOptions) (Entry, error) {
	var open error
	noteOpen := func(warning error) {
		if errs.Has[*OpenTransactionError](warning) { // the other warnings concern only whole tables
			open = warning
		}
	}
	r, err := l.Reader(ctx, From(lsn), func(o *api.ReaderOptions) {
		*o = given
		o.Request.To = min(lsn, math.MaxUint64-1) + 1
		o.AllowIncomplete = true
		o.OnWarning = &noteOpen
	})
	if err != nil {
		return Entry{}, err
	}
	defer r.Close()
	e, err := r.Next(ctx)
	switch {
	case !errors.Is(err, io.EOF):
		return e, err
	case open != nil:
		return Entry{}, open
	case r.Position() == lsn:
		return Entry{}, io.EOF
	case r.values.run.Load() != nil:
		return Entry{}, fmt.Errorf("%w at LSN %d of log %q: it belongs to a chunk of a large value", ErrNoEntry, lsn, l.name)
	case r.warner.cleanedTo > lsn:
		return Entry{}, fmt.Errorf("%w at LSN %d of log %q: compaction by key has removed it", ErrNoEntry, lsn, l.name)
	}
	return Entry{}, fmt.Errorf("%w at LSN %d of log %q: it belongs to a transaction's marker, or was aborted", ErrNoEntry, lsn, l.name)
}

// Durability says when a log's appends are acknowledged, and where the entries of an Ack are
// durable: [DurabilityBucket] or [DurabilityJournal].
//
// Its definition:
//
//	type Durability uint8
//
//	func (d Durability) String() string
type Durability = api.Durability

const (
	// DurabilityBucket acknowledges an entry once it is in the bucket. It is the default.
	DurabilityBucket = api.DurabilityBucket
	// DurabilityJournal acknowledges an entry once it is synced on the disks of two of three
	// nodes, or of a single node that is configured so, or is in a majority of the node's journal
	// buckets. The entry reaches the bucket about a second later.
	// See docs/use/guarantees.md for what each level survives.
	DurabilityJournal = api.DurabilityJournal
)

// ParseDurability returns the durability with the given name: bucket or journal. Errors:
// ErrInvalid.
func ParseDurability(name string) (Durability, error) { return api.ParseDurability(name) }

// WaitUploaded waits until the entry at an LSN, and all before it, are in the bucket. It
// starts their upload at once, which costs a request to the bucket. If the entry is not
// appended yet, it waits for that too. Errors: *DataLossError (the entry is lost), ErrInvalid
// (LSN 0), ErrDeleted; ErrUnavailable or *BeyondTailError when ctx ends.
func (l *Log) WaitUploaded(ctx context.Context, lsn LSN) error {
	if err := l.client.check(); err != nil {
		return err
	}
	if lsn == 0 {
		return fmt.Errorf("%w: LSN 0: the first is 1", ErrInvalid)
	}
	_, err := l.awaitTail(ctx, api.Level{AtLeast: lsn, Uploaded: true})
	return err
}

// Durability reports where the entry was durable when it was acknowledged. It is valid once Wait has
// returned without an error.
func (p *Pending) Durability() Durability {
	select {
	case <-p.batch.done:
		return p.batch.ack.Durability
	default:
		return DurabilityBucket
	}
}

// ForkInfo says where a log was forked; see LogInfo.Fork. It is zero for a log that is not a fork.
//
// Its definition:
//
//	type ForkInfo struct {
//		// Source is the name of the log that it was forked from, which may be deleted. It is
//		// empty if the caller has no permission on that name.
//		Source   string
//		SourceID LogID
//		At       LSN // the LSN of its first own entry
//		// SharedBytes is the approximate stored size of the retained entries before At. They are not part
//		// of LogInfo.Bytes.
//		SharedBytes uint64
//	}
type ForkInfo = api.ForkInfo

// ForkOptions say where and how to fork a log. The zero value forks at the tail.
type ForkOptions struct {
	// At is the LSN of the fork's first own entry. 0 means the tail, so that the fork has all
	// entries that were acknowledged before the call.
	//
	// A transaction whose marker has an LSN of At or higher is aborted in the fork, unless the fork inherits a
	// snapshot that includes it. The fork then begins after the marker, or is refused if other entries lie
	// before that.
	At LSN
	// Config is the fork's configuration. nil means the source's, with its retention limits but without its TTL.
	Config *LogConfig
}

// Fork creates a log that begins with this log's entries before o.At, at the same LSNs. No
// entry is copied. From then on the two are independent: appending to, trimming or deleting one
// does not change the other. The fork has no producers, holds or exclusive writer. Errors:
// ErrExists, ErrDeleted, *TrimmedError, *BeyondTailError, ErrInvalid.
func (l *Log) Fork(ctx context.Context, name string, o ForkOptions) (*Log, error) {
	if err := l.client.check(); err != nil {
		return nil, err
	}
	info, err := l.client.service.Fork(ctx, api.ForkRequest{Source: l.id, Name: name, At: o.At, Config: o.Config})
	if err != nil {
		return nil, err
	}
	return newLog(l.client, info.Name, info.ID), nil
}
