package entryformat

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

// WriteValue is Write for a large value, whose bytes copyTo streams. If that fails, the entry stays
// unfinished, so that a parser of the formats with framing fails too.
func (x *Writer) WriteValue(e wpd.Entry, copyTo func(io.Writer) error) error {
	size, _ := e.LargeValue()
	switch x.format {
	case "json":
		return jsonlines.WriteValue(x.w, x.Source, e, copyTo)
	case "yaml":
		return x.writeValueAsYAML(e, copyTo)
	case "length":
		_, _ = x.w.Write(binary.BigEndian.AppendUint32(nil, uint32(size))) // the next write returns its error again
	case "lines":
		x.beginLine(&e)
		if err := copyTo(x.w); err != nil {
			return err
		}
		return x.endLine(&e)
	}
	return copyTo(x.w)
}

// writeValueAsYAML converts the line of an empty value, and streams the bytes between the quotes at its end.
func (x *Writer) writeValueAsYAML(e wpd.Entry, copyTo func(io.Writer) error) error {
	const end = "\"\n"
	copyNothing := func(io.Writer) error { return nil }
	var empty bytes.Buffer
	err := output.AsYAML(&empty, func(w io.Writer) error { return jsonlines.WriteValue(w, x.Source, e, copyNothing) })
	if err != nil {
		return err
	}
	_, _ = x.w.Write(bytes.TrimSuffix(empty.Bytes(), []byte(end))) // the next write returns its error again
	if err := jsonlines.CopyBase64(x.w, copyTo); err != nil {
		return err
	}
	_, err = x.w.WriteString(end)
	return err
}
