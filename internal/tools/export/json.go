package export

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"math"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
)

type decoder struct {
	input  bytes.Buffer // a Decoder reads one of these without copying it
	tokens jsontext.Decoder
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

// An escape of half a surrogate pair counts as invalid UTF-8. It becomes U+FFFD.
var jsonOptions = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// eachMember reports whether data is one JSON object, and visits its members until it finds that
// it is not. The values share memory with data. A byte order mark is ignored.
func eachMember(data []byte, visit func(key []byte, value jsontext.Value)) bool {
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	if !utf8.Valid(data) { // one such string would fail a whole query
		return false
	}
	d := decoders.Get().(*decoder)
	defer decoders.Put(d)
	d.input = *bytes.NewBuffer(data)
	d.tokens.Reset(&d.input, jsonOptions...)
	next := func() (jsontext.Value, bool) {
		v, err := d.tokens.ReadValue() // valid only until the next call
		if err != nil {
			return nil, false
		}
		end := int(d.tokens.InputOffset())
		return data[end-len(v) : end], true
	}
	if t, err := d.tokens.ReadToken(); err != nil || t.Kind() != '{' {
		return false
	}
	for d.tokens.PeekKind() == '"' {
		key, ok := next()
		if !ok {
			return false
		}
		value, ok := next()
		if !ok {
			return false
		}
		name, _ := unquote(key)
		visit(name, value)
	}
	if t, err := d.tokens.ReadToken(); err != nil || t.Kind() != '}' {
		return false
	}
	_, err := d.tokens.ReadToken()
	return errors.Is(err, io.EOF)
}

// unquote returns the text of a valid JSON string, and false if it had to replace a part.
func unquote(s jsontext.Value) ([]byte, bool) {
	if bytes.IndexByte(s, '\\') < 0 {
		return s[1 : len(s)-1], true
	}
	text, err := jsontext.AppendUnquote(nil, s) // the only error left is half a surrogate pair
	return text, err == nil
}

// isNull is also true of a missing value.
func isNull(v jsontext.Value) bool { return len(v) == 0 || v.Kind() == 'n' }

// fields finds the values of many columns in one pass over an object.
type fields struct {
	columns map[string][]int // by field
	parents map[string]bool  // what precedes a dot in some field
	values  []jsontext.Value // by column, for the last entry
}

func newFields(columns []Column) *fields {
	f := &fields{columns: map[string][]int{}, parents: map[string]bool{}, values: make([]jsontext.Value, len(columns))}
	for i, c := range columns {
		f.columns[c.Field] = append(f.columns[c.Field], i)
		for at, r := range c.Field {
			if r == '.' {
				f.parents[c.Field[:at]] = true
			}
		}
	}
	return f
}

// extract sets f.values, and reports whether data is a JSON object.
func (f *fields) extract(data []byte) bool {
	clear(f.values)
	ok := f.walk("", data)
	if !ok {
		clear(f.values)
	}
	return ok
}

// walk finds the field a.b in {"a":{"b":1}} and in {"a.b":1}. The last of repeated fields counts.
func (f *fields) walk(prefix string, object []byte) bool {
	return eachMember(object, func(key []byte, value jsontext.Value) {
		field := prefix + string(key)
		for _, i := range f.columns[field] {
			f.values[i] = value
		}
		if value.Kind() == '{' && f.parents[field] {
			f.walk(field+".", value)
		}
	})
}

// convert returns a value that is not null as type t.
func convert(v jsontext.Value, t Type) (parquet.Value, fit) {
	switch kind := v.Kind(); {
	case t == JSON:
		return parquet.ByteArrayValue(v), exact
	case t == String && kind == '"':
		text, whole := unquote(v)
		return parquet.ByteArrayValue(text), fitIf(whole, inexact)
	case t == Int && kind == '0':
		n, ok := wholeNumber(v)
		return parquet.Int64Value(n), fitIf(ok, misfit)
	case t == Float && kind == '0':
		n, how := toFloat(v)
		return parquet.DoubleValue(n), how
	case t == Bool && (kind == 't' || kind == 'f'):
		return parquet.BooleanValue(kind == 't'), exact
	case t == Time && kind == '"':
		text, _ := unquote(v)
		if at, err := time.Parse(time.RFC3339, string(text)); err == nil {
			return parquet.Int64Value(at.UnixMicro()), fitIf(wholeMicros(text), inexact)
		}
	}
	return parquet.Value{}, misfit
}

// wholeNumber also accepts 3.0 and 1e3, in the range where a float64 holds every integer.
func wholeNumber(v jsontext.Value) (int64, bool) {
	if n, err := strconv.ParseInt(string(v), 10, 64); err == nil {
		return n, true
	}
	n, how := toFloat(v)
	return int64(n), how == exact && n == math.Trunc(n) && math.Abs(n) < 1<<53
}
