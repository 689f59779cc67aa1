package readcmd

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

func newTopicOutput(s *RunOptions) *readOutput {
	o := newReadOutput(s)
	o.subject = "topic " + s.Name
	o.isTopic = true
	return o
}

// encodeRecord adds an entry of a partition to dst. It may be called concurrently.
func (o *readOutput) encodeRecord(dst *bytes.Buffer, partition int, e wpd.Entry) error {
	switch s := o.options; s.Format {
	case "lines":
		if s.Separator != "" {
			dst.Write(s.Separator.AppendKey(dst.AvailableBuffer(), e))
		}
		dst.Write(e.Data)
		return dst.WriteByte('\n')
	case "json":
		return jsonlines.WriteRecord(dst, topicio.RecordOf(partition, e), e.Time)
	case "yaml":
		return output.AsYAML(dst, func(w io.Writer) error { return jsonlines.WriteRecord(w, topicio.RecordOf(partition, e), e.Time) })
	case "length":
		dst.Write(binary.BigEndian.AppendUint32(dst.AvailableBuffer(), uint32(len(e.Data))))
	}
	dst.Write(e.Data)
	return nil
}

// writeRecords is write for a topic.
func (o *readOutput) writeRecords(partition int, entries []wpd.Entry) error {
	for _, e := range entries {
		o.record.Reset()
		if err := o.encodeRecord(&o.record, partition, e); err != nil {
			return err
		}
		if err := o.writeEncoded(o.record.Bytes(), 1); err != nil {
			return err
		}
	}
	o.sayProgress()
	return nil
}

// writeEncoded writes n records.
func (o *readOutput) writeEncoded(b []byte, n int) error {
	if _, err := o.w.Write(b); err != nil {
		return err
	}
	o.count += uint64(n)
	o.bytes += int64(len(b))
	return nil
}

// heldAt describes where an open transaction holds back the read of a partition.
func heldAt(partition int, at, tail wpd.LSN) string {
	return fmt.Sprintf("partition %d at offset %d of %d", partition, at-1, tail-1)
}

// noteHeld names the places where open transactions hold back the read.
func (o *readOutput) noteHeld(held []string) {
	if len(held) > 8 {
		held = append(held[:7], fmt.Sprintf("and %d more", len(held)-7))
	}
	if held != nil {
		fmt.Fprintf(o.streams.Err, "note: an open transaction holds back the read of %s; see wpd transaction list --open\n", strings.Join(held, ", "))
		if !o.options.Linearizable && !o.options.Follow && !o.limited() {
			o.failIfStrict(errCutShort)
		}
	}
}

// resumeOffsets says how to read on in each partition. Only Partition, Next and Deletions of each element count.
func resumeOffsets(partitions []topicio.Progress) string {
	var offsets []string
	for _, p := range partitions {
		offsets = append(offsets, fmt.Sprintf("%d=%d%s", p.Partition, p.Next-1, p.Deletions.Ending(p.Next)))
	}
	return "--from " + strings.Join(offsets, ",")
}

// partial is partly for a topic.
func (o *readOutput) partial(err error) error {
	if code, _ := exit.Classify(err); code == exit.Unavailable && o.count > 0 {
		return exit.Advise(exit.WithCode(exit.Unknown, &partialReadError{o.noun(o.count), err}), "the --from above goes on behind them")
	}
	return err
}
