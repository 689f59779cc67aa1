//go:build !wpd_no_filter

package filter

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
	"unsafe"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/interpreter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// evaluator is the part of a Filter that needs CEL.
type evaluator struct {
	program   cel.Program
	frame     interpreter.ExecutionFrame
	vars      variables
	meter     meter
	linter    *linter           // nil without a program
	ofRecords bool              // see ForRecords
	own       []fragment.Header // memory for the headers of a record
	unjudged  fragment.LSN      // of the first large value whose data the expression has needed; 0: none
}

// evaluate runs the program on an entry. It counts the work, and the reason if there is no result.
func (f *Filter) evaluate(e api.Match) (matched bool, _ error) {
	f.vars.reset(e)
	if f.ofRecords {
		clear(f.own)
		f.own = appendRecordHeaders(f.own[:0], e.Headers)
		f.vars.visible, e.Headers = f.own, f.own
	}
	f.meter.used = 0
	result, _, err := f.program.Eval(&f.frame)
	f.work += f.meter.used
	switch {
	case f.meter.used > costMax:
		return false, fmt.Errorf("%w: the filter costs too much for the entry at LSN %d, which has %d bytes: "+
			"simplify it, or begin it with a cheap condition such as lsn != %[2]d && (...)", api.ErrInvalid, e.LSN, len(e.Data))
	case err == nil && result.Type() == types.BoolType:
		matched = result == types.True
	case errors.Is(err, errLargeValue):
		f.counts.Failed++
		f.unjudged = cmp.Or(f.unjudged, e.LSN)
	case errors.Is(err, errNotJSON):
		f.counts.NotJSON++
	case isMissing(err), err != nil && f.vars.nullKey:
		f.counts.MissingField++
	default:
		f.counts.Failed++
	}
	f.linter.examine(e, f.vars.json)
	f.work += uint64(f.linter.steps)
	return matched, nil
}

// Release drops the references to the last entry, which keep its whole fragment in memory.
func (f *Filter) Release() {
	f.vars.reset(api.Match{})
	clear(f.vars.headers)
	clear(f.own)
	f.vars.decoder.reset(nil)
	f.vars.fields.release()
}

// isMissing recognizes two errors of CEL, whose type is not exported.
func isMissing(err error) bool {
	if err == nil {
		return false
	}
	text := err.Error()
	return strings.HasPrefix(text, "no such key") || strings.HasPrefix(text, "index out of bounds")
}

var (
	errNotJSON    = errors.New("the entry is not JSON")
	errLargeValue = errors.New("the entry is a large value")
)

// variables gives an expression the parts of an entry, each only when it asks.
type variables struct {
	entry      api.Match
	visible    []fragment.Header // those that the expression sees
	headers    map[string]string
	hasHeaders bool // headers are those of entry
	nullKey    bool // the expression has used the key, and entry has none
	json       any  // nil: not decoded yet
	fields     *fields
	decoder    decoder
}

func (v *variables) reset(e api.Match) {
	v.entry = e
	v.visible = e.Headers
	v.hasHeaders = false
	v.nullKey = false
	v.json = nil
}

// ResolveName implements interpreter.Activation.
func (v *variables) ResolveName(name string) (any, bool) {
	switch name {
	case "lsn":
		return types.Int(v.entry.LSN), true
	case "time":
		return types.Timestamp{Time: time.UnixMicro(int64(v.entry.Time)).UTC()}, true
	case "size":
		if value, large := v.largeValue(); large {
			return types.Int(value.Bytes), true
		}
		return types.Int(len(v.entry.Data)), true
	case "text":
		if _, large := v.largeValue(); large {
			return types.WrapErr(errLargeValue), true
		}
		return types.String(view(v.entry.Data)), true
	case "key":
		if key, ok := v.entry.Key(); ok {
			return types.String(view(key)), true
		}
		v.nullKey = true
		return types.NullValue, true
	case "tombstone":
		return types.Bool(v.entry.Tombstone()), true
	case "offset":
		return types.Int(v.entry.LSN) - 1, true
	case "timestamp":
		return types.Timestamp{Time: time.UnixMilli(v.entry.Timestamp(v.entry.Time)).UTC()}, true
	case "headers":
		if !v.hasHeaders {
			v.setHeaders(v.visible)
		}
		return v.headers, true
	case "json":
		if _, large := v.largeValue(); large {
			return types.WrapErr(errLargeValue), true
		}
		if v.json == nil {
			v.json = v.decoder.decode(v.entry.Data, v.fields)
		}
		return v.json, true
	}
	return nil, false
}

// largeValue looks at no header of an entry with data, because a final entry has none.
func (v *variables) largeValue() (largevalue.Value, bool) {
	if len(v.entry.Data) > 0 {
		return largevalue.Value{}, false
	}
	return largevalue.Of(v.entry.Headers)
}

func (v *variables) setHeaders(headers []fragment.Header) {
	clear(v.headers)
	for _, h := range headers {
		v.headers[h.Key] = view(h.Value)
	}
	v.hasHeaders = true
}

// Parent implements interpreter.Activation.
func (v *variables) Parent() interpreter.Activation { return nil }

// view returns bytes as a string without a copy. That is safe because an entry's bytes never change.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
