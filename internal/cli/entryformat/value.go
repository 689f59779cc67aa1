package entryformat

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"io"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// WriteValue is Write for a large value, whose bytes copyTo streams. If that fails, the entry stays
// unfinished, so that a parser of the formats with framing fails too.
func (x *Writer) WriteValue(e wpd.Entry, copyTo func(io.Writer) error) error {
	size, _ := e.LargeValue()
	e.Headers = largevalue.OwnHeaders(e.Headers)
	switch x.format {
	case "json", "yaml":
		return x.writeValueObject(e, copyTo)
	case "length":
		_, _ = x.w.Write(binary.BigEndian.AppendUint32(nil, uint32(size))) // the next write returns its error again
	case "lines":
		x.beginLine(e)
		if err := copyTo(x.w); err != nil {
			return err
		}
		return x.endLine(e)
	}
	return copyTo(x.w)
}

// writeValueObject encodes the entry without data, and adds the field data_b64 by hand.
func (x *Writer) writeValueObject(e wpd.Entry, copyTo func(io.Writer) error) error {
	object := jsonlines.EntryOf(e)
	object.Payload = jsonlines.Payload{}
	var start bytes.Buffer
	var err error
	end := "\"\n"
	if x.format == "json" {
		err = jsonlines.NewEncoder(&start).Encode(x.object(object))
		start.Truncate(max(0, start.Len()-len("}\n")))
		start.WriteString(`,"data_b64":"`)
		end = "\"}\n"
	} else {
		err = output.YAML(&start, x.object(object))
		start.WriteString(`data_b64: "`)
	}
	if err != nil {
		return err
	}
	_, _ = x.w.Write(start.Bytes()) // the next write returns its error again
	encoder := base64.NewEncoder(base64.StdEncoding, x.w)
	if err := copyTo(encoder); err != nil {
		return err
	}
	if err := encoder.Close(); err != nil {
		return err
	}
	_, err = x.w.WriteString(end)
	return err
}
