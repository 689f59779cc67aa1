package filter

import (
	"context"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// OpenValues is Open for a reader to which the chunks of large values are no entries, also without an expression.
// They count neither for its limit nor for api.FromLast.
func OpenValues(ctx context.Context, logs Logs, r api.FilterRequest) (*Scan, error) {
	return open(ctx, logs, r, true)
}

// OpenEntries is Open for a reader that has not asked for large values. It passes over chunks, and ends with a
// *largevalue.UnexpectedError before a final entry that matches.
func OpenEntries(ctx context.Context, logs Logs, r api.FilterRequest) (*Scan, error) {
	r.LastOmitsChunks = true
	s, err := Open(ctx, logs, r)
	if err != nil {
		return nil, err
	}
	s.values.refused = true
	return s, nil
}

// valueState is what a Scan of OpenEntries knows of large values.
type valueState struct {
	refused      bool
	passedChunks bool
}

// match is Filter.Match with the rules of OpenEntries.
func (s *Scan) match(m api.Match) (bool, error) {
	if !s.values.refused || len(m.Headers) == 0 {
		return s.filter.Match(m)
	}
	if largevalue.IsChunk(m.Headers) {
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
