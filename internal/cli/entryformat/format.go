package entryformat

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

// The formats of entries, as append takes them and read gives them.
var (
	ForAppend = []string{"lines", "length", "json", "whole"}
	ForRead   = []string{"lines", "length", "json", "raw"}
)

// NewlineHeader marks the entry of an input's last line if that line had no
// newline, so that it has none when it is read back either.
const NewlineHeader = "wpd-newline"

var newlineNone = []byte("none")

// Unterminated is what the last line of an input is marked with if it has no newline.
var Unterminated = []wpd.Header{{Key: NewlineHeader, Value: newlineNone}}

// LacksNewline says whether an entry was a line without a newline.
func LacksNewline(headers []wpd.Header) bool {
	return slices.ContainsFunc(headers, func(h wpd.Header) bool {
		return h.Key == NewlineHeader && bytes.Equal(h.Value, newlineNone)
	})
}

// Writer writes entries in a format.
type Writer struct {
	w      *bufio.Writer
	format string
	// settle: a line without a newline gets one only if another entry follows.
	settle bool
	owed   bool // the last entry's newline
	// separator, unless empty, puts each entry's key in front of its line.
	Separator Separator
	// Source, unless nil, is the log of the next entry. Lines and objects then name it.
	Source *jsonlines.Source

	logColumns []byte // the name and the id of the log columnsOf, which consecutive entries share
	columnsOf  jsonlines.Source
}

// NewWriter writes to w. With settle, a last line that had no newline
// when it was appended gets none.
func NewWriter(w *bufio.Writer, format string, settle bool) *Writer {
	return &Writer{w: w, format: format, settle: settle}
}

// Write writes one entry. Its errors are those of the writer below.
func (x *Writer) Write(e *wpd.Entry) error {
	switch x.format {
	case "json":
		return jsonlines.WriteEntry(x.w, x.Source, e)
	case "yaml":
		return output.AsYAML(x.w, func(w io.Writer) error { return jsonlines.WriteEntry(w, x.Source, e) })
	case "length":
		var n [4]byte
		binary.BigEndian.PutUint32(n[:], uint32(len(e.Data)))
		_, _ = x.w.Write(n[:]) // the next one returns its error again
	case "lines":
		x.beginLine(e)
		if _, err := x.w.Write(e.Data); err != nil {
			return err
		}
		return x.endLine(e)
	}
	_, err := x.w.Write(e.Data)
	return err
}

// beginLine writes what precedes an entry's data. The next write returns its errors again.
func (x *Writer) beginLine(e *wpd.Entry) {
	if x.owed {
		_ = x.w.WriteByte('\n')
	}
	if x.Source != nil {
		_, _ = x.w.Write(x.appendPlace(x.w.AvailableBuffer(), e.LSN))
	}
	if x.Separator != "" {
		_, _ = x.w.Write(x.Separator.AppendKey(x.w.AvailableBuffer(), *e))
	}
}

// appendPlace adds the columns that say where an entry is.
func (x *Writer) appendPlace(b []byte, lsn wpd.LSN) []byte {
	if x.Source.LogID != x.columnsOf.LogID || x.Source.Log != x.columnsOf.Log {
		x.logColumns = fmt.Appendf(x.logColumns[:0], "%s\t%d\t", x.Source.Log, x.Source.LogID)
		x.columnsOf = *x.Source
	}
	b = append(b, x.logColumns...)
	b = strconv.AppendUint(b, uint64(lsn), 10)
	return append(b, '\t')
}

func (x *Writer) endLine(e *wpd.Entry) error {
	x.owed = x.settle && len(e.Headers) > 0 && LacksNewline(e.Headers)
	if x.owed {
		return nil
	}
	return x.w.WriteByte('\n')
}
