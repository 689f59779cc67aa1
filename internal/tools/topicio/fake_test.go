package topicio_test

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// fakeService has logs in memory, for the real client.
type fakeService struct {
	servicetest.Stub
	beforeLookup func() // unless nil, it runs under the lock

	mu      sync.Mutex
	logs    []*fakeLog    // by id, from 1
	changed chan struct{} // closed and replaced with each change
	outage  time.Time     // until then, no stream opens
	streams int           // that are open
}

type fakeLog struct {
	name       string
	partitions int
	records    []record
	first      fragment.LSN
	tail       fragment.LSN
	unstable   fragment.LSN // where an open transaction begins; 0: none does
	lost       api.DataLossError
	cleaned    api.CleanedPart
	closed     bool
	err        error    // of every call
	warnings   []string // of a filter
}

type record struct {
	fragment.Entry
	lsn  fragment.LSN
	time fragment.Micros
}

// from returns the records from an LSN on.
func (l *fakeLog) from(lsn fragment.LSN) []record {
	i, _ := slices.BinarySearchFunc(l.records, lsn, func(r record, lsn fragment.LSN) int { return cmp.Compare(r.lsn, lsn) })
	return l.records[i:]
}

// change runs f under the lock, and wakes the streams that follow.
func (s *fakeService) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *fakeService) Lookup(_ context.Context, name string) (logservice.Found, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.beforeLookup != nil {
		s.beforeLookup()
	}
	for i, l := range s.logs {
		if l.name == name && l.err != api.ErrDeleted {
			return logservice.Found{ID: fragment.LogID(i + 1)}, nil
		}
	}
	return logservice.Found{}, api.ErrNotFound
}

func (s *fakeService) Info(_ context.Context, id fragment.LogID, _ api.Detail) (api.LogInfo, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.logs[id-1]
	return api.LogInfo{Name: l.name, Partitions: l.partitions, Cleaning: api.CleaningInfo{To: l.cleaned.To}}, l.err
}

func (s *fakeService) Tail(_ context.Context, id fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.logs[id-1]
	if level.Stable && l.unstable != 0 {
		return l.unstable, 0, l.err
	}
	return l.tail, 0, l.err
}

func (s *fakeService) Read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	return s.open(r)
}

// Filter takes the expression for a text that the data must contain.
func (s *fakeService) Filter(_ context.Context, r api.FilterRequest) (api.FilterStream, error) {
	matches := cmp.Or(r.Limit, math.MaxUint64)
	r.Limit = 0
	stream, err := s.open(r.ReadRequest)
	return &fakeFilter{stream: stream, request: r, matchesMax: matches}, err
}

func (s *fakeService) open(r api.ReadRequest) (*fakeStream, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.outage) {
		return nil, api.ErrUnavailable
	}
	l := s.logs[r.Log-1]
	at := l.first
	switch r.From {
	case api.FromLSN:
		at = fragment.LSN(r.Value)
	case api.FromTail:
		at = l.tail
	case api.FromTime:
		at = l.tail
		if i := slices.IndexFunc(l.records, func(x record) bool { return x.time >= r.Time }); i >= 0 {
			at = l.records[i].lsn
		}
	}
	switch {
	case l.err != nil:
		return nil, l.err
	case at < l.first:
		return nil, &api.TrimmedError{LSN: at, First: l.first}
	}
	r.To = cmp.Or(r.To, math.MaxUint64)
	r.Until = cmp.Or(r.Until, math.MaxInt64)
	r.Limit = cmp.Or(r.Limit, math.MaxUint64)
	s.streams++
	return &fakeStream{service: s, log: l, request: r, at: at}, nil
}

type fakeStream struct {
	api.Stream
	service *fakeService
	log     *fakeLog
	request api.ReadRequest // its Limit counts down
	at      fragment.LSN
}

func (s *fakeStream) Position() fragment.LSN { return s.at }

func (s *fakeStream) Close() error {
	s.service.mu.Lock()
	defer s.service.mu.Unlock()
	s.service.streams--
	return nil
}

// Next returns the records of one append time, as a sparse batch.
func (s *fakeStream) Next(ctx context.Context) (api.Chunk, error) {
	chunk, records, err := s.take(ctx, s.request.Limit)
	if err != nil {
		return api.Chunk{}, err
	}
	s.request.Limit -= uint64(len(records))
	var b fragment.SparseBuilder
	b.Reset(chunk.From)
	for _, r := range records {
		b.Add(r.lsn, r.time, r.Entry)
	}
	chunk.Batches = []fragment.Batch{b.Finish(s.request.Log, chunk.To, fragment.BatchMeta{})}
	return chunk, nil
}

// take moves the stream over so many records at most. It returns them, and their chunk without its batches.
func (s *fakeStream) take(ctx context.Context, most uint64) (api.Chunk, []record, error) {
	s.service.mu.Lock()
	defer s.service.mu.Unlock()
	if most == 0 || s.at >= s.request.To {
		return api.Chunk{}, nil, io.EOF
	}
	if err := s.waitLocked(ctx); err != nil {
		return api.Chunk{}, nil, err
	}
	l := s.log
	end := min(s.request.To, l.tail)
	switch loss := l.lost; {
	case s.at >= end:
		return api.Chunk{}, nil, io.EOF
	case s.at < l.first:
		return api.Chunk{}, nil, &api.TrimmedError{LSN: s.at, First: l.first}
	case s.at < loss.From:
		end = min(end, loss.From)
	case s.at < loss.To:
		s.at = loss.To
		return api.Chunk{}, nil, &loss
	}
	var records []record
	for _, r := range l.from(s.at) {
		if r.lsn >= end {
			break
		}
		if len(records) == 0 && r.time >= s.request.Until {
			return api.Chunk{}, nil, io.EOF
		}
		if n := len(records); n > 0 && (r.time != records[0].time || uint64(n) == most) {
			end = records[n-1].lsn + 1
			break
		}
		records = append(records, r)
	}
	chunk := api.Chunk{From: s.at, To: end, Tail: l.tail}
	if s.at < l.cleaned.To {
		chunk.Cleaned = l.cleaned
	}
	s.at = end
	return chunk, records, nil
}

// waitLocked waits at the tail if the stream follows, and at an open transaction.
func (s *fakeStream) waitLocked(ctx context.Context) error {
	for l := s.log; l.err == nil; {
		atTail := s.request.Follow && s.at >= l.tail
		if !atTail && s.at != l.unstable {
			return nil
		}
		if l.closed {
			return api.ErrLogClosed
		}
		changed := s.service.changed
		s.service.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		s.service.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return s.log.err
}

type fakeFilter struct {
	api.FilterStream
	stream     *fakeStream
	request    api.FilterRequest
	matchesMax uint64
	counts     api.FilterCounts
}

func (f *fakeFilter) Position() fragment.LSN { return f.stream.at }
func (f *fakeFilter) Close() error           { return f.stream.Close() }

func (f *fakeFilter) Next(ctx context.Context) (api.FilterPage, error) {
	chunk, records, err := f.stream.take(ctx, f.matchesMax-f.counts.Matched)
	if err != nil {
		return api.FilterPage{}, err
	}
	page := api.FilterPage{Next: chunk.To, Tail: chunk.Tail, Cleaned: chunk.Cleaned, Warnings: f.stream.log.warnings}
	for _, r := range records {
		f.counts.Scanned++
		if !bytes.Contains(r.Data, []byte(f.request.Where)) {
			continue
		}
		f.counts.Matched++
		if !f.request.CountOnly {
			page.Matches = append(page.Matches, api.Match{Entry: r.Entry, LSN: r.lsn, Time: r.time})
		}
	}
	page.Counts = f.counts
	return page, nil
}
