package filter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// OpenValues is Open for a reader to which the chunks of large values are no entries, also without an expression.
// They count neither for its limit nor for api.FromLast.
func OpenValues(ctx context.Context, logs Logs, r api.FilterRequest) (*Scan, error) {
	if r.From == api.FromLast && r.Value > 0 {
		start, err := largevalue.Last(r.Value, func(n uint64, visit func(fragment.LSN, []fragment.Header)) error {
			last := api.ReadRequest{Log: r.Log, From: api.FromLast, Value: n, Limit: n, Level: r.Level, Memory: r.Memory}
			return visitHeaders(ctx, logs, last, visit)
		})
		if err != nil {
			return nil, err
		}
		if start != 0 {
			r.From = api.FromLSN
			r.Value = uint64(start)
		}
	}
	return open(ctx, logs, r, true)
}

// OpenEntries is Open for a reader that has not asked for large values. It passes over chunks, and ends with a
// *largevalue.UnexpectedError before a final entry that matches. In a log without chunks it reads no more than Open.
func OpenEntries(ctx context.Context, logs Logs, r api.FilterRequest) (*Scan, error) {
	s, err := Open(ctx, logs, r)
	if err != nil {
		return nil, err
	}
	s.values.refused = true
	switch {
	case r.From != api.FromLast || s.at == 1:
	case r.Follow:
		s.CountedUpTo(s.at + fragment.LSN(min(r.Value, math.MaxInt64)))
	default:
		s.CountedUpTo(math.MaxInt64)
	}
	return s, nil
}

// valueState is what a Scan of OpenEntries knows of large values.
type valueState struct {
	refused      bool
	passedChunks bool
	countedTo    fragment.LSN // see CountedUpTo
}

// CountedUpTo says that the start of a Scan of OpenEntries was found by counting back from an LSN. If a chunk was
// counted, the reader would get too few entries, so the scan fails there.
func (s *Scan) CountedUpTo(end fragment.LSN) { s.values.countedTo = end }

var errCountedChunks = fmt.Errorf("%w: the last entries of the log include chunks of a large value, which this read has counted; read with large_values", api.ErrInvalid)

// match is Filter.Match with the rules of OpenEntries.
func (s *Scan) match(m api.Match) (bool, error) {
	if !s.values.refused || len(m.Headers) == 0 {
		return s.filter.Match(m)
	}
	if largevalue.IsChunk(m.Headers) {
		if m.LSN < s.values.countedTo {
			return false, errCountedChunks
		}
		s.values.passedChunks = true
		return false, nil
	}
	matched, err := s.filter.Match(m)
	if err != nil || !matched {
		return false, err
	}
	return true, largevalue.Refuse(m.LSN, m.Headers)
}

// liftLimitForChunks closes a source whose limit has counted chunks. The next one has no limit.
func (s *Scan) liftLimitForChunks() {
	if s.values.passedChunks {
		s.Release()
		s.request.Limit = 0
	}
}

// visitHeaders passes over losses, which the read that follows reports.
func visitHeaders(ctx context.Context, logs Logs, r api.ReadRequest, visit func(fragment.LSN, []fragment.Header)) error {
	scan, err := Open(ctx, logs, api.FilterRequest{ReadRequest: r})
	if err != nil {
		return err
	}
	defer scan.Release()
	for {
		page, err := scan.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errs.Has[*api.DataLossError](err) {
			return err
		}
		for _, m := range page.Matches {
			visit(m.LSN, m.Headers)
		}
	}
}
