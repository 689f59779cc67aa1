package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"time"

	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/streams"
)

// chunkWork ends a filtered response, so that one without matches does not scan a whole log.
const chunkWork = 4 * filter.StepWork

// parseWhere returns the filter of a query, and what it adds to an ETag. Both are zero without one.
func parseWhere(query url.Values) (f *filter.Filter, tag string, err error) {
	switch where := query["where"]; {
	case len(where) == 0:
		return nil, "", nil
	case len(where) > 1:
		return nil, "", badRequest("where is given %d times, want it once: join conditions with &&, encoded as %%26%%26", len(where))
	case where[0] == "":
		return nil, "", badRequest("where is empty, want an expression such as json.status >= 500")
	default:
		f, err = filter.Compile(where[0])
		return f, fmt.Sprintf(":%.8x", sha256.Sum256([]byte(where[0]))), err
	}
}

// countsOf returns a filter's counts as a JSON object.
func countsOf(f *filter.Filter) string {
	c := f.Counts()
	return fmt.Sprintf(`{"scanned":%d,"matched":%d,"missingField":%d,"notJson":%d,"failed":%d}`, c.Scanned, c.Matched, c.MissingField, c.NotJSON, c.Failed)
}

// warningsOf returns a filter's warnings as a JSON array, or "" if it has none.
func warningsOf(f interface{ Warnings() []string }) string {
	warnings := f.Warnings()
	if len(warnings) == 0 {
		return ""
	}
	array, _ := json.Marshal(warnings) // strings always encode
	return string(array)
}

// poll reads from an offset. At the tail, it waits for an entry that matches, or until a long
// poll's time is over. It returns the log's last known state too.
func (s *Server) poll(ctx context.Context, st stream, state streams.Result, q getRequest) (*chunk, streams.Result, error) {
	c, err := s.read(ctx, st, q.from.next, state.Tail, q, chunkBytesMax)
	waits := func() bool {
		return err == nil && q.live == liveLongPoll && len(c.pieces) == 0 && c.to >= state.Tail && !state.Closed
	}
	if !waits() {
		return c, state, err
	}
	f := s.follow(st, state)
	defer f.stop(st)
	for from, end, over := c.from, time.Now().Add(longPollWait), false; waits() && !over; {
		at := c.to
		c.release()
		if state, err = f.next(ctx, st, q.warner, state, time.Until(end)); err != nil && err != errShutdown {
			return nil, state, err
		}
		over = err != nil || !time.Now().Before(end)
		if c, err = s.read(ctx, st, at, state.Tail, q, chunkBytesMax); err == nil && at > from {
			c.from = from
		}
	}
	return c, state, err
}
