package fetch

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/records"
)

// brokerAhead is how far a broker's clock may be ahead for its append times to be taken as they are.
const brokerAhead = time.Minute

// ImportingLog is the part of an importing.Writer that a Converter needs.
type ImportingLog interface {
	Next() fragment.LSN
	Time() fragment.Micros
	Skip(to fragment.LSN)
	Append(context.Context, fragment.Batch) error
}

// Converter converts the batches of many partitions. Safe for concurrent use.
type Converter struct {
	decompressor kgo.Decompressor
	large        *semaphore.Weighted // for the check of a batch that needs fragment.KafkaRawBytesMax of memory
}

// NewConverter takes a decompressor that stops at fragment.KafkaRawBytesMax.
func NewConverter(d kgo.Decompressor) *Converter {
	return &Converter{decompressor: d, large: semaphore.NewWeighted(1)}
}

// LSN returns the LSN of an offset.
func LSN(offset int64) fragment.LSN { return fragment.LSN(offset + 1) }

// Offset reverses LSN.
func Offset(lsn fragment.LSN) int64 { return int64(lsn) - 1 }

// Import appends what the log lacks of a batch, and skips the offsets without a committed record. It returns the
// number of records. Errors: ErrTooLarge, *fragment.LimitError, and those of the log.
func (c *Converter) Import(ctx context.Context, log ImportingLog, b Batch) (count int, err error) {
	switch {
	case b.Hidden || LSN(b.Next) <= log.Next():
	case b.legacy || b.Cleaned || LSN(b.First) < log.Next():
		count, err = c.importRecords(ctx, log, b)
	default:
		count, err = c.importWhole(ctx, log, b)
	}
	if err == nil {
		log.Skip(LSN(b.Next))
	}
	return count, err
}

// appendTime returns the append time for a timestamp. Retention counts from it, so it is the timestamp as far as
// that can be: append times never decrease, and one in the future would hold for all later entries.
func appendTime(millis int64, byBroker bool, after fragment.Micros) fragment.Micros {
	now := time.Now().UnixMilli()
	latest := now
	if byBroker {
		latest += brokerAhead.Milliseconds()
	}
	if millis < 0 || millis > latest {
		millis = now
	}
	return max(fragment.Micros(millis*1000), after, 1)
}

// importWhole keeps the compressed bytes if the log can store the batch as it is.
func (c *Converter) importWhole(ctx context.Context, log ImportingLog, b Batch) (int, error) {
	byBroker := b.attributes()&appendTimeBit != 0
	stored, found, err := c.check(ctx, b, byBroker)
	if errs.Has[*fragment.LimitError](err) || err == nil && found.Unusual {
		return c.importRecords(ctx, log, b)
	}
	if err != nil {
		return 0, fmt.Errorf("the source's batch at offset %d: %w", b.First, err)
	}
	millis := b.maxTime()
	if !byBroker {
		millis, _ = stored.RecordTimeMax() // some producers leave the header's field wrong
	}
	t := appendTime(millis, byBroker, log.Time())
	if byBroker && int64(t/1000) != millis {
		return c.importRecords(ctx, log, b)
	}
	stored.Stamp(fragment.Stamp{From: LSN(b.First), Time: t})
	log.Skip(stored.From())
	return stored.Count(), log.Append(ctx, stored)
}

func (c *Converter) check(ctx context.Context, b Batch, byBroker bool) (fragment.Batch, fragment.KafkaFindings, error) {
	builder := fragment.NewKafkaBuilder(b.Len())
	copy(builder.Bytes(), b.bytes)
	stored, found, err := builder.Finish(fragment.KafkaOptions{AppendTime: byBroker})
	if !errs.Has[*fragment.LimitError](err) {
		return stored, found, err
	}
	if err := c.large.Acquire(ctx, 1); err != nil {
		return fragment.Batch{}, found, err
	}
	defer c.large.Release(1)
	return builder.Finish(fragment.KafkaOptions{AppendTime: byBroker, Large: true})
}

// importRecords stores the records as entries of sparse batches, which consumers get with the source's compression.
func (c *Converter) importRecords(ctx context.Context, log ImportingLog, b Batch) (count int, _ error) {
	meta := b.storedMeta()
	t := log.Time()
	var builder fragment.SparseBuilder
	var next fragment.LSN // after the builder's last entry
	finish := func() error {
		if builder.Count() == 0 {
			return nil
		}
		return log.Append(ctx, builder.Finish(0, next, meta))
	}
	err := c.Each(b, func(r records.Record) error {
		lsn := LSN(r.Offset)
		if lsn < log.Next() {
			return nil
		}
		full := builder.Len()+len(r.Value) > fragment.BatchBytesTarget
		if full {
			if err := finish(); err != nil {
				return err
			}
		}
		if builder.Count() == 0 {
			log.Skip(lsn)
			builder.Reset(lsn)
		}
		t = appendTime(r.Timestamp, !r.CreateTime, t)
		if int64(t/1000) != r.Timestamp {
			r.CreateTime = true // the entry must carry the timestamp, since its append time differs
		}
		builder.Add(lsn, t, r.Entry())
		next = lsn + 1
		count++
		return nil
	})
	if err != nil {
		return 0, err
	}
	return count, finish()
}

func (b Batch) storedMeta() fragment.BatchMeta {
	if b.legacy {
		return fragment.BatchMeta{Codec: fragment.CodecZstd}
	}
	codec := records.Codec(b.attributes() & codecBits)
	meta := fragment.BatchMeta{Codec: fragment.CodecZstd, KafkaCodec: uint8(codec)}
	switch codec {
	case records.None:
		meta.Codec = fragment.CodecNone
	case records.Snappy, records.LZ4:
		meta.Codec = fragment.CodecS2
	}
	return meta
}
