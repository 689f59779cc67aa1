package topicfork

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// A partition of the fork has a transaction if it has the commit marker. So if one marker lies behind a fork point, the
// other partitions must end before theirs too. That can leave further markers behind, whose transactions follow.
//
// A transaction begins in all its partitions before it gets its first marker, which bounds the search on both sides.

const (
	// clockSkew is how far the clocks of two nodes may differ.
	clockSkew = fragment.Micros(5e6)
	// commitsMax bounds the memory of a search.
	commitsMax = 1 << 19
	// scansAtOnce is high because streams that run together share their requests, and the node bounds their memory.
	scansAtOnce = 512
)

// commit is a marker that commits.
type commit struct {
	txn.ID
	lsn   fragment.LSN
	began fragment.Micros
}

// search is what is known of a partition's markers.
type search struct {
	asked   fragment.LSN // the fork point that the time alone gives
	from    fragment.LSN // where commits begins
	to      fragment.LSN // where the next scan ends
	commits []commit     // by LSN
}

// leftOut has the transactions that the fork lacks, each with a time that precedes its markers.
type leftOut map[txn.ID]fragment.Micros

// lowerTo moves the fork points to the latest place before a time that splits no transaction.
func (c *call) lowerTo(ctx context.Context, t fragment.Micros) error {
	if now := fragment.Micros(time.Now().UnixMicro()); t > now+clockSkew {
		return fmt.Errorf("%w: the time %s is in the future; leave it out to fork all records", api.ErrInvalid, timeText(t))
	}
	var count atomic.Int64
	if err := c.searchFrom(ctx, t, t+clockSkew, &count); err != nil {
		return err
	}
	for _, p := range c.partitions {
		p.asked = p.from
		p.at = p.from
	}
	// A transaction that is left out may have markers before the time that was searched so far.
	out := leftOut{}
	searched := t
	for {
		since := out.lower(c.partitions)
		if since >= searched {
			return c.checkRemoved(t, out)
		}
		if err := c.searchFrom(ctx, since, math.MaxInt64, &count); err != nil {
			return err
		}
		searched = since
	}
}

// checkExisting refuses an existing fork as the answer to a request for the time t, if it shares records from t or later.
func (c *call) checkExisting(ctx context.Context, fork *topics.Topic, t fragment.Micros) error {
	logs, err := c.logsOf(fork)
	if err != nil {
		return err
	}
	for _, l := range logs {
		c.partitions = append(c.partitions, &partition{log: l, at: max(l.Fork.Start(), 1)})
	}
	err = c.each(ctx, topics.ForksAtOnce, func(ctx context.Context, p *partition) (err error) {
		p.asked, err = c.seek(ctx, p, t)
		return err
	})
	if err != nil {
		return err
	}
	for _, p := range c.partitions {
		cleaned := p.log.CleanedPart()
		laterInCleaned := cleaned.To != 0 && cleaned.To <= p.at && cleaned.Appended >= t
		if p.asked < p.at || laterInCleaned {
			return fmt.Errorf("the fork %q shares records from %s or later: %w", fork.Name, timeText(t), api.ErrExists)
		}
	}
	return nil
}

// searchFrom extends the known commits of all partitions back to a time. until is that of scan.
func (c *call) searchFrom(ctx context.Context, since, until fragment.Micros, count *atomic.Int64) error {
	err := c.each(ctx, topics.ForksAtOnce, func(ctx context.Context, p *partition) error {
		known := cmp.Or(p.from, p.at)
		from, err := c.seek(ctx, p, since)
		p.from = min(from, known)
		p.to = min(known, p.markersEnd)
		return err
	})
	if err != nil {
		return err
	}
	return c.each(ctx, scansAtOnce, func(ctx context.Context, p *partition) error { return c.scan(ctx, p, until, count) })
}

// seek returns the first LSN of a time or later, between the end of the cleaned part and the fork point.
func (c *call) seek(ctx context.Context, p *partition, t fragment.Micros) (fragment.LSN, error) {
	stream, err := c.Logs.Read(ctx, api.ReadRequest{
		Log: p.log.ID, From: api.FromTime, Time: t, Level: api.Level{AtLeast: p.at - 1}, Uncommitted: true,
	})
	if err != nil {
		return 0, err
	}
	return min(max(stream.Position(), p.log.First), p.at), stream.Close()
}

// scan puts the commits of [p.from, p.to) in front of those that are known. It stops once no transaction is left that began before until.
func (c *call) scan(ctx context.Context, p *partition, until fragment.Micros, count *atomic.Int64) (refused error) {
	var found []commit
	err := txn.Markers(ctx, c.Logs.Read, p.log.ID, p.from, p.to, func(b fragment.Batch, m txn.MarkerInfo) bool {
		switch {
		case !b.Commits():
		case m.Producer == 0:
			refused = fmt.Errorf("%w: the marker at offset %d does not name its transaction: fork at a later time", api.ErrInvalid, b.From()-1)
		case count.Add(1) > commitsMax:
			refused = &api.LimitError{What: "commit markers around the time of the fork", Limit: commitsMax, Value: commitsMax + 1}
		default:
			found = append(found, commit{m.ID, b.From(), m.Began})
		}
		return refused == nil && m.StableTime < until
	})
	p.commits = append(found, p.commits...)
	if err != nil {
		return err
	}
	return refused
}

// lower moves fork points down until no known commit is split. It returns the time from which on all commits must be known.
func (out leftOut) lower(partitions []*partition) fragment.Micros {
	for again := true; again; {
		again = false
		for _, p := range partitions {
			for _, m := range p.commits {
				since, known := out[m.ID]
				if !known && m.lsn < p.at {
					continue // the fork has this transaction, so far
				}
				p.at = min(p.at, m.lsn)
				out[m.ID] = max(since, m.began-clockSkew)
				if !known {
					again = true // the loop may have passed its other markers
				}
			}
		}
	}
	earliest := fragment.Micros(math.MaxInt64)
	for _, since := range out {
		earliest = min(earliest, since)
	}
	return earliest
}

// checkRemoved refuses fork points for which cleaning has removed too much, and reports the records before t that the fork lacks.
func (c *call) checkRemoved(t fragment.Micros, out leftOut) error {
	logs, err := c.logsOf(c.source) // a cleaning may have removed markers during the search
	if err != nil {
		return err
	}
	var lowered, trimmed []uint32
	var offsets fragment.LSN
	var cleaned fragment.Micros
	tooEarly := false
	for n, p := range c.partitions {
		if part := logs[n].CleanedPart(); part.To != 0 {
			cleaned = max(cleaned, part.Appended)
			tooEarly = tooEarly || t <= part.Appended || out.mayBeCleaned(p, part)
		} else if p.asked > 1 && p.asked == logs[n].First {
			trimmed = append(trimmed, uint32(n))
		}
		if p.at < p.asked {
			lowered = append(lowered, uint32(n))
			offsets += p.asked - p.at
		}
	}
	if tooEarly {
		why := "no longer has its state as of"
		if t > cleaned {
			why = "may have cleaned a part of a transaction that was not committed by"
		}
		return fmt.Errorf("%w: topic %q is cleaned by key up to %s, and %s %s: fork it at a later time, or without one",
			api.ErrInvalid, c.source.Name, timeText(cleaned), why, timeText(t))
	}
	if len(lowered) > 0 {
		c.warn("A transaction was being committed at that time. To leave all of it out, the fork ends earlier in %s (offsets left out: %d).", partitionsText(lowered), offsets)
	}
	if !slices.ContainsFunc(c.partitions, func(p *partition) bool { return p.at > 1 }) {
		c.warn("The fork is empty: topic %q had no records before %s.", c.source.Name, timeText(t))
	}
	if len(trimmed) > 0 {
		c.warn("All records before that time are trimmed in %s, so the fork has none there.", partitionsText(trimmed))
	}
	return nil
}

// mayBeCleaned reports whether the marker of a transaction that is left out may have been in a partition's cleaned part.
func (out leftOut) mayBeCleaned(p *partition, cleaned fragment.CleanedPart) bool {
	for id, since := range out {
		if since <= cleaned.Appended && !slices.ContainsFunc(p.commits, func(m commit) bool { return m.ID == id }) {
			return true
		}
	}
	return false
}

func timeText(t fragment.Micros) string {
	return time.UnixMicro(int64(t)).UTC().Format(time.RFC3339Nano)
}
