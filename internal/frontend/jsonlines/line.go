package jsonlines

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"
)

// partBytes is how much of a field is encoded at a time, and the size from which a line's buffer is written.
// It is a multiple of 3, so that base64 pads only the last part.
const partBytes = 48 << 10

// line builds one JSON object from the append functions of the standard library. Reflection, or the state machine of a
// jsontext.Encoder, would take several times as long as the read of a small entry.
//
// Its methods take the JSON that precedes a value as head. It writes nothing more after an error.
type line struct {
	w   io.Writer
	b   []byte
	err error

	// The entries of a batch have the same time, so its text is kept from one line to the next.
	lastTime time.Time
	timeText []byte // empty: none
}

var lines = sync.Pool{New: func() any { return new(line) }}

// newLine returns a line that must be finished with end.
func newLine(w io.Writer) *line {
	l := lines.Get().(*line)
	l.w = w
	return l
}

// end closes the object, writes the rest of the line, and returns the first error.
func (l *line) end() error {
	l.raw("}\n")
	l.flush()
	err := l.err
	l.w = nil
	l.err = nil
	lines.Put(l)
	return err
}

func (l *line) flush() {
	if l.err == nil {
		_, l.err = l.w.Write(l.b)
	}
	l.b = l.b[:0]
}

func (l *line) flushIfFull() {
	if len(l.b) >= partBytes {
		l.flush()
	}
}

func (l *line) keepError(err error) {
	if l.err == nil {
		l.err = err
	}
}

func (l *line) raw(text string) { l.b = append(l.b, text...) }

func (l *line) int(head string, n int64) { l.b = strconv.AppendInt(append(l.b, head...), n, 10) }

func (l *line) uint(head string, n uint64) { l.b = strconv.AppendUint(append(l.b, head...), n, 10) }

func (l *line) bool(head string, is bool) { l.b = strconv.AppendBool(append(l.b, head...), is) }

// time adds the field of that name.
func (l *line) time(t time.Time) {
	if t != l.lastTime || len(l.timeText) == 0 { // unlike Equal, this compares the zones too
		var err error
		l.lastTime = t
		l.timeText, err = t.AppendText(l.timeText[:0])
		l.keepError(err)
	}
	l.raw(`,"time":"`)
	l.b = append(l.b, l.timeText...)
	l.raw(`"`)
}

// string is bytes for a name, which it mostly need not copy.
func (l *line) string(head, name string) {
	if len(name) > partBytes || !isPlain(name) {
		l.bytes(head, []byte(name))
		return
	}
	l.raw(head)
	l.raw(`":"`)
	l.raw(name)
	l.raw(`"`)
	l.flushIfFull()
}

// nullable is bytes, but adds null for nil.
func (l *line) nullable(head string, b []byte) {
	if b != nil {
		l.bytes(head, b)
		return
	}
	l.raw(head)
	l.raw(`":null`)
}

// bytes adds b as text or in base64. head ends inside the field's name, so that _b64 can follow.
func (l *line) bytes(head string, b []byte) {
	l.raw(head)
	switch {
	case len(b) <= partBytes && isPlain(b):
		l.raw(`":"`)
		l.b = append(l.b, b...)
		l.raw(`"`)
	case !utf8.Valid(b):
		l.raw(`_b64":`)
		l.base64(b)
	case len(b) > partBytes:
		l.raw(`":`)
		l.quoteInParts(b)
	default:
		l.raw(`":`)
		l.quote(b)
	}
	l.flushIfFull()
}

// isPlain reports whether b is ASCII that needs no escape. Most keys and names are, and this test is much faster than
// validating and quoting them.
func isPlain[T string | []byte](b T) bool {
	for i := range len(b) {
		if !plainBytes[b[i]] {
			return false
		}
	}
	return true
}

var plainBytes = func() (plain [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		plain[c] = c != '"' && c != '\\'
	}
	return plain
}()

func (l *line) base64(b []byte) {
	l.raw(`"`)
	for part := range slices.Chunk(b, partBytes) {
		l.flushIfFull()
		l.b = base64.StdEncoding.AppendEncode(l.b, part)
	}
	l.raw(`"`)
}

// quote adds text as a JSON string.
func (l *line) quote(text []byte) {
	start := len(l.b)
	var err error
	l.b, err = jsontext.AppendQuote(l.b, text)
	if err == nil && hasLineSeparator(text) {
		l.b, err = jsontext.AppendFormat(l.b[:start], l.b[start:], jsontext.EscapeForJS(true))
	}
	l.keepError(err)
}

// hasLineSeparator reports whether text has U+2028 or U+2029. They must be escaped, because some readers end a line there,
// for example Python's splitlines.
func hasLineSeparator(text []byte) bool {
	const firstByte = 0xe2 // of both
	if bytes.IndexByte(text, firstByte) < 0 {
		return false
	}
	return bytes.Contains(text, []byte("\u2028")) || bytes.Contains(text, []byte("\u2029"))
}

// quoteInParts is quote for a text of any length.
func (l *line) quoteInParts(text []byte) {
	l.raw(`"`)
	for len(text) > 0 {
		n := min(len(text), partBytes)
		for n < len(text) && !utf8.RuneStart(text[n]) {
			n++
		}
		l.flushIfFull()
		start := len(l.b)
		l.quote(text[:n])
		l.b = append(l.b[:start], l.b[start+1:len(l.b)-1]...) // without the part's own quotes
		text = text[n:]
	}
	l.raw(`"`)
}
