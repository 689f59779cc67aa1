package appendcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

// A Kafka record can be larger than an entry: its key and headers have no limit of their own, and
// max.message.bytes counts it after compression. Such a record is sent as a Kafka batch.

var kafkaCodecs = map[string]records.Codec{"s2": records.Snappy, "zstd": records.Zstd}

// compressesToFit reports whether a record may exceed max.message.bytes before compression. The JSON
// of wpd topic read does not say whether a record's producer has compressed it.
func (o *topicOptions) compressesToFit() bool {
	return o.Format == "json" || kafkaCodecs[o.Compress] != records.None
}

func batchBytesMax(c topics.Config) int { return min(c.MessageBytesMax(), fragment.KafkaBytesMax) }

// batchOf returns a record as a Kafka batch, or nil if it can be appended as the entry e.
func (d *recordDecoder) batchOf(r records.Record, e fragment.Entry) ([]byte, error) {
	size, most := r.BatchLen(), batchBytesMax(d.options.Config)
	headers := headerBytes(e.Headers)
	entryMax := int(cmp.Or(d.options.Config.EntryBytesMax, fragment.EntryBytesDefault))
	fitsEntry := headers <= fragment.HeaderBytesMax && headers+len(e.Data) <= entryMax
	switch {
	case size <= most && fitsEntry:
		return nil, nil
	case size > most && !d.options.compressesToFit():
		return nil, recordTooLarge(size, "a Kafka batch", most)
	}
	batch, err := r.Batch(kafkaCodecs[d.options.Compress], most)
	if len(batch) > most {
		return nil, recordTooLarge(len(batch), "a compressed Kafka batch", most)
	}
	return batch, err
}

func recordTooLarge(size int, form string, most int) error {
	return exit.WithCode(exit.Limit, fmt.Errorf("it takes %s bytes as %s, and the topic's max.message.bytes is %s", output.Count(size), form, output.Count(most)))
}

// pendingBatch is the outcome of sendBatch.
type pendingBatch struct {
	done chan struct{}
	lsn  wpd.LSN
	err  error
}

// Wait needs no context, because the append ends with that of its caller.
func (p *pendingBatch) Wait(context.Context) (wpd.LSN, error) {
	<-p.done
	return p.lsn, p.err
}

// sendBatch appends a Kafka batch. That bypasses the partition's writer, so to keep the order it waits for
// the earlier records, and then for its own outcome.
func (a *topicAppending) sendBatch(feeding, waiting context.Context, r sentRecord, batch []byte) error {
	if err := a.flush(feeding); err != nil {
		return err
	}
	p := &pendingBatch{done: make(chan struct{})}
	defer close(p.done)
	r.pending = p
	a.unpublished = append(a.unpublished, r)
	a.publish()
	if p.lsn, p.err = a.producer.Append(waiting, r.partition, batch); p.err != nil {
		p.err = a.at(r.number, fmt.Errorf("it is too large for an entry, and was sent as a Kafka batch: %w", p.err))
	}
	return p.err
}
