//go:build !wpd_no_filter

package filter

import (
	"bytes"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"strconv"
	"strings"
	"unicode/utf8"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// fields is the part of a JSON value that an expression can observe.
type fields struct {
	all   bool
	named map[string]*fields // unless all: the members of an object that it selects
	// object holds those members of the last entry. A new map for each entry would cost more than its decoding.
	object map[string]any
}

// emptyObject returns a map for the members of an object. Unless all are wanted, it is valid until the next call.
func (f *fields) emptyObject() map[string]any {
	if f.all {
		return make(map[string]any)
	}
	if f.object == nil {
		f.object = make(map[string]any, len(f.named))
	}
	clear(f.object)
	return f.object
}

// release drops the references to the last entry.
func (f *fields) release() {
	if f == nil {
		return
	}
	clear(f.object)
	for _, member := range f.named {
		member.release()
	}
}

var allFields = &fields{all: true}

// fieldsOf follows each use of json through its selections by constant name. Whatever else
// the expression does with a value needs all of that value. A loop variable that is named json
// only adds fields.
func fieldsOf(tree *ast.AST) *fields {
	root := &fields{}
	for _, e := range ast.MatchDescendants(ast.NavigateAST(tree), ast.KindMatcher(ast.IdentKind)) {
		if strings.TrimPrefix(e.AsIdent(), ".") != "json" {
			continue
		}
		at := root
		for {
			parent, name, ok := selection(e)
			if !ok {
				break
			}
			if at.named == nil {
				at.named = make(map[string]*fields)
			}
			if at.named[name] == nil {
				at.named[name] = &fields{}
			}
			e, at = parent, at.named[name]
		}
		at.all = true
	}
	return root
}

// selection returns the parent of e if that is e.name or e["name"].
func selection(e ast.NavigableExpr) (parent ast.NavigableExpr, name string, ok bool) {
	switch parent, ok = e.Parent(); {
	case !ok:
	case parent.Kind() == ast.SelectKind:
		return parent, parent.AsSelect().FieldName(), true
	case parent.AsCall().FunctionName() == operators.Index:
		name, ok = stringOf(parent.AsCall().Args()[1]) // e is no literal, so it is the operand
		return parent, name, ok
	}
	return nil, "", false
}

// decoder turns JSON into values for CEL. It checks the whole text, and builds only the fields
// that are asked for. Of duplicate keys, the last one counts.
type decoder struct {
	meter  *meter
	input  bytes.Buffer // tokens reads a bytes.Buffer in place
	tokens jsontext.Decoder
}

// decode checks UTF-8 itself, so AllowInvalidUTF8 only admits escapes of unpaired surrogates.
var jsonOptions = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

func (d *decoder) reset(data []byte) {
	d.input = *bytes.NewBuffer(data)
	d.tokens.Reset(&d.input, jsonOptions)
}

// decode returns the value of data, or a CEL error that wraps errNotJSON. It ignores a byte order
// mark, which the first line of a file may bring along.
func (d *decoder) decode(data []byte, want *fields) any {
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	if utf8.Valid(data) {
		d.reset(data)
		v, err := d.value(want)
		if err == nil && len(bytes.TrimLeft(data[d.tokens.InputOffset():], " \t\r\n")) == 0 {
			return v
		}
	}
	return types.WrapErr(errNotJSON)
}

// value returns a map[string]any for an object, and otherwise a ref.Val.
func (d *decoder) value(want *fields) (any, error) {
	if want.all {
		want = allFields
	}
	d.meter.charge(jsonValueCost)
	kind := d.tokens.PeekKind()
	switch {
	case kind == '{':
		return d.object(want)
	case kind == '[' && want.all:
		return d.array()
	}
	raw, err := d.tokens.ReadValue()
	if err != nil {
		return nil, err
	}
	switch kind {
	case '[': // selecting by name fails on any array
		return types.NewRefValList(types.DefaultTypeAdapter, nil), nil
	case '"':
		return types.String(unquote(raw)), nil
	case '0':
		return number(view(raw)), nil
	case 't', 'f':
		return types.Bool(kind == 't'), nil
	}
	return types.NullValue, nil
}

func (d *decoder) object(want *fields) (any, error) {
	if _, err := d.tokens.ReadToken(); err != nil {
		return nil, err
	}
	object := want.emptyObject()
	for d.tokens.PeekKind() != '}' {
		raw, err := d.tokens.ReadValue()
		if err != nil {
			return nil, err
		}
		name, member := unquote(raw), want
		if !want.all {
			member = want.named[name]
		}
		if member == nil {
			_, err = d.tokens.ReadValue()
		} else {
			object[name], err = d.value(member)
		}
		if err != nil {
			return nil, err
		}
	}
	_, err := d.tokens.ReadToken()
	return object, err
}

func (d *decoder) array() (any, error) {
	if _, err := d.tokens.ReadToken(); err != nil {
		return nil, err
	}
	var elements []ref.Val
	for d.tokens.PeekKind() != ']' {
		v, err := d.value(allFields)
		if err != nil {
			return nil, err
		}
		elements = append(elements, types.DefaultTypeAdapter.NativeToValue(v))
	}
	_, err := d.tokens.ReadToken()
	return types.NewRefValList(types.DefaultTypeAdapter, elements), err
}

// unquote returns the text of a valid JSON string.
func unquote(raw []byte) string {
	if bytes.IndexByte(raw, '\\') < 0 {
		return view(raw[1 : len(raw)-1])
	}
	text, _ := jsontext.AppendUnquote(nil, raw) // it reports an unpaired surrogate, and writes U+FFFD for it
	return view(text)
}

// isInteger reports whether a JSON number has neither a fraction nor an exponent.
func isInteger(s string) bool {
	for i := 1; i < len(s); i++ { // the first byte is a digit or the sign
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return true
}

// number keeps integers exact, which a double does only up to 2^53.
func number(s string) ref.Val {
	if isInteger(s) {
		if n, err := strconv.ParseInt(s, 10, 64); err == nil {
			return types.Int(n)
		}
		if n, err := strconv.ParseUint(s, 10, 64); err == nil {
			return types.Uint(n)
		}
	}
	n, _ := strconv.ParseFloat(s, 64) // out of range, it is infinite
	return types.Double(n)
}
