package server

import (
	"cmp"
	"context"
	"io"

	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
)

// isStrict returns the value of a request's field strict, or its default. The clients of 0.8.0 that name their cluster
// check compacted logs themselves, and could neither opt out nor send tombstones_from.
func isStrict(ctx context.Context, field *bool) bool {
	if field != nil {
		return *field
	}
	return len(metadata.ValueFromIncomingContext(ctx, rpc.MetadataCluster)) == 0
}

// tableCheck follows one call of ReadEntries or FilterEntries. If that is strict, it fails the call where compaction
// by key would leave the reader with a wrong table.
type tableCheck struct {
	strict    bool
	backward  bool
	deletions api.Deletions
	// cleanedTo is the end of the cleaned part if the reader may have passed a removed entry, and else 0.
	cleanedTo fragment.LSN
	scanned   uint64
}

func newTableCheck(ctx context.Context, r api.ReadRequest, strict *bool, tombstonesFrom uint64) *tableCheck {
	c := &tableCheck{strict: isStrict(ctx, strict), backward: r.Backward}
	if r.From == api.FromLSN {
		c.deletions.NeededFrom = fragment.LSN(tombstonesFrom)
	}
	if needed := c.deletions.ToResume(fragment.LSN(r.Value)); needed != api.HoldsNothing {
		c.cleanedTo = needed // an earlier call has read in the cleaned part
	}
	c.deletions.Start(r.From)
	return c
}

// start takes the LSN at which the call starts.
func (c *tableCheck) start(r api.ReadRequest, at fragment.LSN) {
	if c.backward {
		c.deletions.StartBackward(r.From, at)
		c.cleanedTo = 0
	}
}

// tombstonesFrom returns that field of a response.
func (c *tableCheck) tombstonesFrom() *uint64 { return new(uint64(c.deletions.NeededFrom)) }

// checkPage is called before a page that begins at an LSN is sent.
func (c *tableCheck) checkPage(at fragment.LSN, p api.FilterPage) error {
	if !c.backward && c.deletions.Observe(at, p.Cleaned) && c.strict {
		return &api.MissedDeletionsError{LSN: at, Tombstone: c.deletions.Missed}
	}
	if passed := max(p.Next, at) - min(p.Next, at); p.Counts.Scanned-c.scanned < uint64(passed) {
		c.cleanedTo = max(c.cleanedTo, p.Cleaned.To)
	}
	c.scanned = p.Counts.Scanned
	return nil
}

// checkEnd returns io.EOF, or the error of a read that To or Until has ended at an LSN. last is its last page.
// A read that has reached its limit is not taken for a whole table.
func (c *tableCheck) checkEnd(ctx context.Context, logs filter.Logs, r api.ReadRequest, last api.FilterPage) error {
	end := last.Next
	limited := r.Limit != 0 && last.Counts.Matched >= r.Limit
	switch {
	case !c.strict || limited:
		return io.EOF
	case c.backward:
		return cmp.Or(c.deletions.ReplacedBackward(c.cleanedTo), io.EOF)
	case r.To == 0 && r.Until == 0:
		return io.EOF
	}
	// Until ends a stream before the removed entries that come last, so no page tells of those.
	if r.Until != 0 && end != last.Tail && end != r.To && c.cleanedTo <= end {
		if err := c.probe(ctx, logs, r.Log, end); err != nil {
			return err
		}
	}
	if c.cleanedTo > end {
		return &api.ReplacedValuesError{LSN: end, CleanedTo: c.cleanedTo}
	}
	return io.EOF
}

// probe notes whether the entry at an LSN is removed.
func (c *tableCheck) probe(ctx context.Context, logs filter.Logs, log fragment.LogID, lsn fragment.LSN) error {
	stream, err := logs.Read(ctx, api.ReadRequest{Log: log, From: api.FromLSN, Value: uint64(lsn), To: lsn + 1})
	var chunk api.Chunk
	if err == nil {
		defer stream.Close() //nolint:errcheck // it only frees
		chunk, err = stream.Next(ctx)
	}
	if err == io.EOF || errs.Has[*api.DataLossError](err) || errs.Has[*api.TrimmedError](err) {
		return nil // these concern only what follows the read
	}
	if chunk.Count() == 0 {
		c.cleanedTo = max(c.cleanedTo, chunk.Cleaned.To)
	}
	return err
}
