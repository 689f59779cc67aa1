package appendcmd

import (
	"bytes"
	"io"
	"regexp"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

// recordDecoder is the decoder of wpd topic append. It refuses what the topic would refuse from a
// Kafka producer, because a partition's log takes any entry.
type recordDecoder struct {
	options *topicOptions
	in      decoder
	warn    func(string)

	partition int    // that the last record has named; -1: none
	batch     []byte // the last record as a Kafka batch; nil if it fits an entry
}

func newRecordDecoder(r io.Reader, o *topicOptions, warn func(string)) *recordDecoder {
	limit := batchBytesMax(o.Config)
	if o.compressesToFit() {
		limit = fragment.KafkaRawBytesMax
	}
	return &recordDecoder{options: o, in: newDecoder(r, o.Format, limit), warn: warn}
}

func (d *recordDecoder) next() (wpd.Entry, uint64, error) {
	r, number, err := d.record()
	if err == nil {
		r.Headers = append(r.Headers, d.options.Headers...)
		err = d.admit(&r)
	}
	e := r.Entry()
	if err == nil {
		d.batch, err = d.batchOf(r, e)
	}
	if err != nil {
		if code, _ := exit.Classify(err); code == exit.Limit {
			err = exit.Advise(err, "wpd topic set "+d.options.Name+" --config max.message.bytes=N raises the limit, up to 16000000; with --compress, it counts compressed bytes")
		}
		return wpd.Entry{}, number, err
	}
	d.partition = r.Partition
	return wpd.Entry{Headers: e.Headers, Data: e.Data}, number, nil
}

var printedRecord = regexp.MustCompile(`^\{"partition":\d+,"offset":\d+,`)

func (d *recordDecoder) record() (r records.Record, number uint64, err error) {
	if in, ok := d.in.(*jsonDecoder); ok {
		line, err := in.object()
		if err == nil {
			if r, err = jsonlines.ParseRecord(line, d.parseTime); err != nil {
				err = malformed("it is no record: %w", err)
			}
		}
		return r, in.lines.number, err
	}
	e, number, err := d.in.next()
	for err == nil && d.options.Keys.skips(trimLine(e.Data), number) {
		e, number, err = d.in.next()
	}
	if err != nil {
		return r, number, err
	}
	if d.options.Format == "lines" {
		e = wpd.Entry{Data: trimLine(e.Data)}
		switch {
		case number > 1:
		case jsonlines.LooksLikeUTF16(e.Data):
			return r, number, malformed("it looks like UTF-16; %s", jsonlines.ConvertUTF16)
		case printedRecord.Match(e.Data) && !d.options.FormatGiven:
			return r, number, exit.Advise(malformed("it looks like the JSON of wpd topic read"), "--format json appends those records, and --format lines makes each line a value")
		case bytes.ContainsRune(e.Data, '\r'):
			d.warn("line 1 contains a carriage return, which is stored; only LF and CRLF end a line")
		}
	}
	e, err = d.options.Keys.apply(e)
	return topicio.RecordOf(-1, e), number, err
}

// trimLine removes the CR of a CRLF, and a byte order mark. That would become part of a key, and change its partition.
func trimLine(line []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimPrefix(line, []byte("\ufeff")), []byte("\r"))
}

// parseTime reads a timestamp that is written as --from takes it.
func (d *recordDecoder) parseTime(text string) (time.Time, error) {
	t, err := cmdline.ParseTime(text, time.Now().Truncate(time.Millisecond))
	if err != nil {
		return t, err
	}
	if syntax.LacksZone(text) {
		d.warn("timestamps without a zone are read in the local time zone, " + t.Format("MST"))
	}
	if !t.Equal(t.Truncate(time.Millisecond)) {
		d.warn("a record's timestamp has whole milliseconds, so further digits are left out")
	}
	return t, nil
}

// admit applies the topic's settings.
func (d *recordDecoder) admit(r *records.Record) error {
	switch {
	case r.Key == nil && d.options.Config.Compacts():
		return exit.Advise(malformed("it has no key, and the topic's cleanup.policy is compact"), `give keys with --key, --key-separator, or "key" in --format json`)
	case d.options.KeepPartitions && r.Partition < 0:
		return malformed(`it has no "partition", which --keep-partitions needs`)
	case d.options.Keys.Tombstone && !d.options.Config.Compaction.Enabled:
		d.warn("the topic is not compacted by key, so the values before a tombstone stay readable")
	}
	if r.CreateTime && d.options.Config.Settings[topics.TimestampType] == topics.LogAppendTime {
		r.CreateTime = false
		d.warn("the topic's message.timestamp.type is LogAppendTime, so the timestamps of the input are replaced")
	}
	if !r.CreateTime || r.Timestamp == -1 { // Kafka's "no timestamp"
		return nil
	}
	before, after := d.options.Config.TimestampLimits()
	switch w := records.NewWindow(time.Now().UnixMilli(), before, after); {
	case w != nil && r.Timestamp < w.From:
		return malformed("its timestamp is %d; the topic's message.timestamp.before.max.ms wants at least %d", r.Timestamp, w.From)
	case w != nil && r.Timestamp > w.To:
		return malformed("its timestamp is %d; the topic's message.timestamp.after.max.ms allows at most %d", r.Timestamp, w.To)
	}
	return nil
}
