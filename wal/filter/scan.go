package filter

import (
	"context"
	"errors"
	"io"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// A page ends before the match that would take it past one of these, unless that is its first.
const (
	pageBytes   = 64 << 10
	pageMatches = 1000
	// A message spends about so many bytes on a match and on a header, besides their content.
	matchOverhead, headerOverhead = 24, 8
)

// Logs is where a Scan gets its entries.
type Logs interface {
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
}

// Scan applies a filter to a log. It implements api.FilterStream.
type Scan struct {
	logs      Logs
	request   api.ReadRequest // as the source is opened
	filter    *Filter
	countOnly bool
	since     fragment.Micros // a read from a future time starts at the tail, and skips what is earlier
	at        fragment.LSN    // of the next entry
	left      uint64          // matches until the limit
	matches   []api.Match
	pending   error // comes after the last page
	closed    bool
	values    valueState
	backward  backwardState

	source     api.Stream              // nil: to be opened again
	chunk      api.Chunk               // with the batches that are not opened yet
	entries    fragment.Entries        // of the open batch
	end        fragment.LSN            // of the open batch; none is open if at >= end
	sparse     bool                    // of the last batch that was opened
	replacedTo fragment.LSN            // see ReplacedTo
	turn       memlimit.LargeBatchTurn // for the open batch
	core       readquota.Core          // held during fill
}

// Open compiles the request's expression, and then opens the log. Errors: those of logservice.Reads.Filter.
func Open(ctx context.Context, logs Logs, r api.FilterRequest) (*Scan, error) {
	return open(ctx, logs, r, false)
}

func open(ctx context.Context, logs Logs, r api.FilterRequest, skipChunks bool) (*Scan, error) {
	f, err := Compile(r.Where)
	if err != nil {
		return nil, err
	}
	f.skipsChunks = skipChunks || r.CountOnly || r.Backward
	r.LastOmitsChunks = r.LastOmitsChunks || f.skipsChunks || r.Where != ""
	s := &Scan{logs: logs, request: r.ReadRequest, filter: f, countOnly: r.CountOnly, since: r.Time, left: r.Limit}
	if r.Limit == 0 {
		s.left = math.MaxUint64
	}
	// The source would count entries that do not match. A backward one fetches by its limit, and keeps it up to the first chunk.
	if r.Where != "" || !r.Backward && (f.skipsChunks || r.Time != 0) {
		s.request.Limit = 0
	}
	if s.source, err = logs.Read(ctx, s.request); err != nil {
		return nil, err
	}
	s.at = s.source.Position()
	return s, nil
}

// SetQuota makes Next wait for a core of the quota before it scans.
func (s *Scan) SetQuota(q *readquota.Quota) { s.core = q.Core() }

// Position implements api.FilterStream.
func (s *Scan) Position() fragment.LSN { return s.at }

// Next implements api.FilterStream.
func (s *Scan) Next(ctx context.Context) (api.FilterPage, error) {
	err := s.pending
	s.pending = nil
	if err == nil {
		err = s.fetch(ctx)
	}
	if err == nil {
		from := s.at
		if err = s.fill(ctx); err == nil || s.at != from {
			s.pending = err
			return api.FilterPage{
				Matches: s.matches, Next: s.at, Counts: s.filter.Counts(), Warnings: s.filter.Warnings(), Tail: s.chunk.Tail, Age: s.chunk.Age,
				Cleaned: s.chunk.Cleaned,
			}, nil
		}
	}
	loss, lost := errors.AsType[*api.DataLossError](err)
	if s.request.Backward {
		if lost {
			s.at = min(s.at, loss.From)
		}
		return api.FilterPage{OpenTransaction: s.backward.openTransaction, TailUnconfirmed: s.backward.tailUnconfirmed}, err
	}
	if lost {
		s.at, s.end = max(s.at, loss.To), 0
	}
	return api.FilterPage{OpenTransaction: s.chunk.OpenTransaction, TailUnconfirmed: s.chunk.TailUnconfirmed}, err
}

// fetch makes sure that the chunk has the next entry.
func (s *Scan) fetch(ctx context.Context) (err error) {
	clear(s.matches)
	s.matches = s.matches[:0]
	switch {
	case s.closed:
		return api.ErrClosed
	case s.left == 0:
		return io.EOF
	case ctx.Err() != nil:
		return ctx.Err()
	case s.inChunk():
		return nil
	case s.source == nil, s.values.passedChunks && s.request.Limit != 0:
		s.liftLimitForChunks()
		r := s.request
		r.From, r.Value = api.FromLSN, uint64(s.at)
		r.Time = 0
		r.Level = txn.Resumed(r, 0)
		r.Limit = min(r.Limit, s.left)
		source, err := s.logs.Read(ctx, r)
		if err != nil {
			return err
		}
		s.source = source
	}
	s.dropChunk() // do not keep it while waiting
	s.chunk, err = s.source.Next(ctx)
	s.request.Level = txn.Resumed(s.request, s.chunk.Tail)
	s.backward.openTransaction = s.backward.openTransaction || s.chunk.OpenTransaction
	s.backward.tailUnconfirmed = s.backward.tailUnconfirmed || s.chunk.TailUnconfirmed
	return err
}

// inChunk reports whether the chunk has LSNs that are not scanned yet.
func (s *Scan) inChunk() bool {
	if s.request.Backward {
		return s.chunk.To != 0 && s.at > s.chunk.From
	}
	return s.at < s.chunk.To
}

// fill scans entries of the chunk until the page is full, or a step's work is done. The error
// is about the entry that comes next.
func (s *Scan) fill(ctx context.Context) error {
	if err := s.core.Take(ctx); err != nil {
		return err
	}
	defer s.core.Release()
	if s.request.Backward {
		return s.fillBackward(ctx)
	}
	size, workEnd := 0, s.filter.Work()+StepWork
	for s.at < s.chunk.To && s.left > 0 && s.filter.Work() < workEnd && len(s.matches) < pageMatches {
		if s.at >= s.end {
			if err := s.openBatch(ctx); err != nil {
				return err
			}
			continue
		}
		before := s.entries // for an entry that must come again
		e, ok := s.entries.Next()
		if err := s.entries.Err(); err != nil {
			s.entries = before
			return s.lost(s.end, err)
		}
		m := api.Match{Entry: e, LSN: s.entries.LSN(), Time: s.entries.Time()}
		switch {
		case !ok || m.LSN >= s.end:
			s.at = s.end
			continue
		case m.LSN < s.at || m.Time < s.since:
			continue
		}
		s.at = m.LSN
		entrySize := sizeOf(e)
		if size > 0 && size+entrySize > pageBytes {
			s.entries = before
			break
		}
		matched, err := s.match(m)
		if err != nil {
			s.entries = before
			return err
		}
		s.at++
		if matched {
			s.left--
		}
		if matched && !s.countOnly {
			if s.matches == nil && s.filter.source == "" {
				s.matches = make([]api.Match, 0, s.likelyMatches(e))
			}
			s.matches = append(s.matches, m)
			size += entrySize
		}
	}
	return nil
}

// likelyMatches estimates the entries of an unfiltered page from its first. A read of a prefix has a new Scan for each
// log, and would otherwise grow the list step by step each time.
func (s *Scan) likelyMatches(first fragment.Entry) int {
	following := min(uint64(s.chunk.To-s.at), s.left, pageMatches-1)
	return 1 + min(int(following), pageBytes/sizeOf(first))
}

func sizeOf(e fragment.Entry) int {
	size := matchOverhead + len(e.Data)
	for _, h := range e.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return size
}

var errLeftOut = errors.New("the answer left it out")

// openBatch opens the chunk's next batch at the next entry, or skips it.
func (s *Scan) openBatch(ctx context.Context) error {
	if len(s.chunk.Batches) == 0 {
		return s.lost(s.chunk.To, errLeftOut)
	}
	b := s.chunk.Batches[0]
	if b.From() > s.at {
		return s.lost(min(b.From(), s.chunk.To), errLeftOut)
	}
	s.entries = fragment.Entries{} // the turn is for one batch
	if err := s.core.TakeFor(ctx, &s.turn, b); err != nil {
		return err
	}
	s.chunk.Batches = s.chunk.Batches[1:]
	end := min(b.To(), s.chunk.To)
	err := b.Verify(s.request.Log)
	if end <= s.at || err == nil && b.Time() < s.since {
		s.at = max(s.at, end)
		return nil
	}
	if err == nil {
		s.entries, err = b.Entries()
	}
	if err != nil {
		return s.lost(end, err)
	}
	s.end = end
	s.noteOpened(b)
	return nil
}

func (s *Scan) noteOpened(b fragment.Batch) {
	s.sparse = b.Sparse()
	if fragment.LSN(b.Count()) < b.To()-b.From() {
		s.replacedTo = max(s.replacedTo, s.chunk.Cleaned.To)
	}
}

func (s *Scan) lost(to fragment.LSN, err error) error {
	return &api.DataLossError{Log: s.request.Log, From: s.at, To: to, Err: err}
}

func (s *Scan) dropChunk() {
	s.chunk, s.entries, s.end = api.Chunk{}, fragment.Entries{}, 0
	s.backward.entries, s.backward.from = api.Reversed{}, 0
	s.turn.Release()
	s.filter.Release()
}

// Release gives up all that is fetched, and the matches of the last page. Next fetches it again.
func (s *Scan) Release() {
	if s.source != nil {
		_ = s.source.Close() // it only frees
	}
	clear(s.matches)
	s.source, s.matches = nil, nil
	s.dropChunk()
}

// KeepMatches leaves the list of the last page's matches to the caller. Next would otherwise reuse it. The page can no
// longer be rewound.
func (s *Scan) KeepMatches() { s.matches = nil }

// ReplacedTo returns the end of the cleaned part if the scan has met a removed entry, and else 0.
// The entry that has replaced it lies before that LSN.
func (s *Scan) ReplacedTo() fragment.LSN { return s.replacedTo }

// InCleanedPart reports whether compaction by key had passed the last entries when they were scanned.
func (s *Scan) InCleanedPart() bool { return s.sparse }

// Warnings are those of the last page.
func (s *Scan) Warnings() []string { return s.filter.Warnings() }

// Rewind takes back the matches of the last page from the ith on, and calls Release. The counts keep them.
func (s *Scan) Rewind(i int) {
	s.at, s.left, s.pending = s.matches[i].LSN, s.left+uint64(len(s.matches)-i), nil
	if s.request.Backward {
		s.at++
	}
	s.Release()
}

// RewindTo is Rewind for the whole last page, which began at an LSN.
func (s *Scan) RewindTo(at fragment.LSN) {
	s.at = at
	s.left += uint64(len(s.matches))
	s.pending = nil
	s.Release()
}

// Close implements api.FilterStream.
func (s *Scan) Close() error {
	s.Release()
	s.closed, s.pending = true, nil
	return nil
}
