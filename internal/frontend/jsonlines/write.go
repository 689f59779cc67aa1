package jsonlines

import (
	"encoding/base64"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/records"
)

// Bytes that are UTF-8 are written as text. Others are written in base64, in the field whose name ends in _b64.
// The functions of this file write a long line in parts, because it can be six times as large as its entry.
// They write all of the line before they return.

// WriteEntry writes the line of an entry. It begins with the fields of source, unless that is nil.
func WriteEntry(w io.Writer, source *Source, e *wpd.Entry) error {
	l := newLine(w)
	l.place(source, e.LSN, e.Time)
	l.keyAndHeaders(e)
	l.bytes(`,"data`, e.Data)
	return l.end()
}

// WriteValueSize is WriteEntry for an entry that stands for a large value. The line has the value's size instead of data.
func WriteValueSize(w io.Writer, source *Source, e *wpd.Entry) error {
	size, _ := e.LargeValue()
	l := newLine(w)
	l.place(source, e.LSN, e.Time)
	l.headers(largevalue.OwnHeaders(e.Headers))
	l.int(`,"value_bytes":`, size)
	return l.end()
}

// WriteValue is WriteEntry for a large value, whose bytes copyTo streams. They are always in base64.
// If copyTo fails, the line stays unfinished.
func WriteValue(w io.Writer, source *Source, e wpd.Entry, copyTo func(io.Writer) error) error {
	e.Headers = largevalue.OwnHeaders(e.Headers)
	l := newLine(w)
	l.place(source, e.LSN, e.Time)
	l.keyAndHeaders(&e)
	l.raw(`,"data_b64":"`)
	l.flush()
	if l.err == nil {
		l.err = CopyBase64(w, copyTo)
	}
	l.raw(`"`)
	return l.end()
}

// CopyBase64 writes the bytes that copyTo streams in base64.
func CopyBase64(w io.Writer, copyTo func(io.Writer) error) error {
	encoder := base64.NewEncoder(base64.StdEncoding, w)
	if err := copyTo(encoder); err != nil {
		return err
	}
	return encoder.Close()
}

// WriteStored writes an entry as it lies in a batch: the line has no time, and a key only among the headers.
func WriteStored(w io.Writer, e wpd.Entry) error {
	l := newLine(w)
	l.uint(`{"lsn":`, uint64(e.LSN))
	l.headers(e.Headers)
	l.bytes(`,"data`, e.Data)
	return l.end()
}

// WriteRecord writes the line of a Kafka record. A key or a value that is nil is written as null.
func WriteRecord(w io.Writer, r records.Record, appended time.Time) error {
	l := newLine(w)
	l.int(`{"partition":`, int64(r.Partition))
	l.int(`,"offset":`, r.Offset)
	l.int(`,"timestamp":`, r.Timestamp)
	l.time(appended)
	l.nullable(`,"key`, r.Key)
	l.nullable(`,"value`, r.Value)
	l.bool(`,"tombstone":`, r.Tombstone())
	l.raw(`,"headers":[`)
	for i, h := range r.Headers {
		l.beginHeader(i, h.Key)
		l.nullable(`,"value`, h.Value)
		l.raw(`}`)
	}
	l.raw(`]`)
	return l.end()
}

// place begins the object with the fields that say where an entry is.
func (l *line) place(source *Source, lsn wpd.LSN, appended time.Time) {
	l.raw(`{`)
	if source != nil {
		l.source(source)
	}
	l.uint(`"lsn":`, uint64(lsn))
	l.time(appended)
}

func (l *line) source(s *Source) {
	l.string(`"log`, s.Log)
	l.uint(`,"log_id":`, uint64(s.LogID))
	if s.Receipt != "" {
		l.string(`,"receipt`, s.Receipt)
	}
	if s.Attempt != 0 {
		l.uint(`,"attempt":`, uint64(s.Attempt))
	}
	l.raw(`,`)
}

// keyAndHeaders adds the headers, after fields that repeat what they say of the key.
func (l *line) keyAndHeaders(e *wpd.Entry) {
	if len(e.Headers) == 0 {
		return
	}
	if key, ok := e.Key(); ok {
		l.bytes(`,"key`, key)
	}
	if e.IsTombstone() {
		l.bool(`,"tombstone":`, true)
	}
	l.headers(e.Headers)
}

func (l *line) headers(headers []wpd.Header) {
	if len(headers) == 0 {
		return
	}
	l.raw(`,"headers":[`)
	for i, h := range headers {
		l.beginHeader(i, h.Key)
		l.bytes(`,"value`, h.Value)
		l.raw(`}`)
	}
	l.raw(`]`)
}

// beginHeader opens the object of the header at an index, and adds its key.
func (l *line) beginHeader(i int, key string) {
	if i > 0 {
		l.raw(`,`)
	}
	l.string(`{"key`, key)
}
