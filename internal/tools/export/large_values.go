package export

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// valueBytesMax bounds a large value, because a row is built in memory. A Kafka record can be as large.
const valueBytesMax = fragment.KafkaRawBytesMax

// joinValue gives the final entry of a large value the value's bytes and headers. It leaves other entries as they are.
func (x *Exporter) joinValue(ctx context.Context, e *wpd.Entry) error {
	value, large := largevalue.Of(e.Headers)
	if !large {
		return nil
	}
	if value.Bytes > valueBytesMax {
		return fmt.Errorf(`%w: %s is a large value of %d bytes, and a row has at most %d; go on after it with --from, or export to a new destination with --where '!("wpd.value" in headers)'`,
			wpd.ErrInvalid, x.dest.layout().name(e.LSN), value.Bytes, valueBytesMax)
	}
	stored := largevalue.Stored{Value: value, Log: x.cfg.Identity.ID, LSN: e.LSN}
	if err := stored.Check(); err != nil {
		return err
	}
	next, stop := iter.Pull2(x.cfg.Source.Read(ctx, Range{value.First, e.LSN}))
	defer stop()
	content := largevalue.NewReader(stored, func() (fragment.Entry, error) {
		chunk, err, ok := next()
		if !ok {
			return fragment.Entry{}, io.EOF
		}
		return fragment.Entry{Headers: chunk.Headers, Data: chunk.Data}, err
	})
	data := bytes.NewBuffer(make([]byte, 0, value.Bytes))
	if _, err := content.WriteTo(data); err != nil {
		return err
	}
	e.Headers = largevalue.OwnHeaders(e.Headers)
	e.Data = data.Bytes()
	return nil
}
