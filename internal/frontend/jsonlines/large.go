package jsonlines

import (
	"bytes"
	"encoding/base64"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/wpd-io/wpd"
)

// partBytes is how much of an entry WriteLarge encodes at a time. It is a multiple of 3, so that
// base64 pads only the last part.
const partBytes = 48 << 10

// WriteLarge writes the same line as an encoder does for EntryOf(e), in parts. The encoder would
// hold the whole line, which can be six times as large as the entry.
func WriteLarge(w io.Writer, e wpd.Entry) error {
	return writeInParts(w, Entry{LSN: e.LSN, Time: e.Time}, e)
}

// writeInParts writes one object with the fields of head, and then the key, headers and data of e.
func writeInParts(w io.Writer, head any, e wpd.Entry) error {
	p := &partWriter{w: w}
	p.value(head, 0, len("}\n"))
	if key, ok := e.Key(); ok {
		p.b.WriteByte(',')
		p.field("key", key)
	}
	if e.IsTombstone() {
		p.b.WriteString(`,"tombstone":true`)
	}
	for i, h := range e.Headers {
		if i == 0 {
			p.b.WriteString(`,"headers":[{`)
		} else {
			p.b.WriteString(`},{`)
		}
		p.field("key", []byte(h.Key))
		p.b.WriteByte(',')
		p.field("value", h.Value)
	}
	if len(e.Headers) > 0 {
		p.b.WriteString("}]")
	}
	p.b.WriteByte(',')
	p.field("data", e.Data)
	p.b.WriteString("}\n")
	p.flush(0)
	return p.err
}

// partWriter writes nothing more after an error.
type partWriter struct {
	w       io.Writer
	b, text bytes.Buffer
	err     error
}

// value adds the JSON of v, without so many bytes at its start and its end.
func (p *partWriter) value(v any, start, end int) {
	p.text.Reset()
	if p.err == nil {
		p.err = NewEncoder(&p.text).Encode(v)
	}
	if p.err == nil {
		p.b.Write(p.text.Bytes()[start : p.text.Len()-end])
	}
}

func (p *partWriter) field(name string, b []byte) {
	if !utf8.Valid(b) {
		p.b.WriteString(`"` + name + `_b64":"`)
		for part := range slices.Chunk(b, partBytes) {
			p.b.Write(base64.StdEncoding.AppendEncode(p.b.AvailableBuffer(), part))
			p.flush(partBytes)
		}
		p.b.WriteByte('"')
		return
	}
	p.b.WriteString(`"` + name + `":"`)
	for len(b) > 0 {
		n := min(len(b), partBytes)
		for n < len(b) && !utf8.RuneStart(b[n]) {
			n++
		}
		p.value(string(b[:n]), len(`"`), len("\"\n"))
		p.flush(partBytes)
		b = b[n:]
	}
	p.b.WriteByte('"')
}

// flush writes what was added, if that is at least so many bytes.
func (p *partWriter) flush(least int) {
	if p.b.Len() >= least {
		if p.err == nil {
			_, p.err = p.w.Write(p.b.Bytes())
		}
		p.b.Reset()
	}
}
