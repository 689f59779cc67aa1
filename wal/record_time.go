package wal

import (
	"context"
	"math"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// RowsByRecordTime is one step of a search for Kafka's timestamps in the entries [from, to). All entries between from and
// next are trimmed, or have a timestamp below millis. The rows are those of Rows from next on, if next is below to.
// Errors: those of Rows.
func (s *Service) RowsByRecordTime(ctx context.Context, id fragment.LogID, from, to fragment.LSN, millis int64) (next fragment.LSN, _ []fragment.Row, _ error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return 0, nil, err
	}
	defer l.release()
	return s.reads.RowsByRecordTime(ctx, l.read, from, to, millis)
}

// keepRecordTimes is for a log that leaves c. If this node attaches it again, it does not load its state.
func (l *log) keepRecordTimes(c *chains.Chain) {
	times := c.Writer.RecordTimes(l.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recordTimes = times
}

// timestamps is what is known of the timestamps of a write's entries before they are stamped.
type timestamps struct {
	headers fragment.TimeBound // of the entries with the header "kafka.time"; zero: nothing is known
	untimed bool               // some entry gets the append time
}

func (t timestamps) bound(appended fragment.Micros) fragment.TimeBound {
	if t.untimed {
		return t.headers.Join(fragment.BoundAt(int64(appended / 1000)))
	}
	return t.headers
}

// timeIndexer finds the timestamps of ordinary batches. Any client can write the header
// "kafka.time", so that takes a walk over the entries, and a decompression. Only a cluster that
// has served Kafka clients pays for it. Safe for concurrent use; the zero value is ready.
type timeIndexer struct {
	last atomic.Pointer[indexerSetting]
}

type indexerSetting struct {
	on       bool
	outdated <-chan struct{} // nil once it is on
}

func (x *timeIndexer) on(meta *metadata.Client) bool {
	if last := x.last.Load(); last != nil {
		select {
		case <-last.outdated:
		default:
			return last.on
		}
	}
	next := &indexerSetting{outdated: meta.Changed()}
	meta.View(func(s *fsm.State) {
		for n := range s.Nodes() {
			if n.Broker != 0 {
				*next = indexerSetting{on: true}
			}
		}
	})
	x.last.Store(next)
	return next.on
}

// examine returns nothing for batches of Kafka records, whose headers have their largest timestamp.
func (x *timeIndexer) examine(meta *metadata.Client, batches []fragment.Batch) timestamps {
	t := timestamps{headers: fragment.BoundAt(math.MinInt64)}
	for _, b := range batches {
		if b.Len() == 0 || b.Codec() == fragment.CodecKafka || memlimit.IsLargeBatch(b) || !x.on(meta) {
			return timestamps{}
		}
		millis, untimed, err := b.HeaderTimeMax()
		if err != nil {
			return timestamps{} // a search then reads the batch, and reports this
		}
		t = timestamps{t.headers.Join(fragment.BoundAt(millis)), t.untimed || untimed || b.Count() == 0}
	}
	return t
}
