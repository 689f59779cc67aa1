// Package jsonlines has the JSON Lines that the commands and the HTTP API share: an entry as
// wpd read prints it and wpd append takes it, and a log as wpd log list prints it.
package jsonlines

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
)

// keying is the key of an entry, and whether the entry deletes it. Output repeats here what the
// headers say. Input needs only one of the two forms.
type keying struct {
	Key       *string `json:"key,omitempty"`
	KeyB64    *[]byte `json:"key_b64,omitempty"`
	Tombstone *bool   `json:"tombstone,omitempty"`
}

func (k keying) deletes() bool { return k.Tombstone != nil && *k.Tombstone }

// apply adds the headers that an entry lacks for its key and tombstone.
func (k keying) apply(e wpd.Entry) (wpd.Entry, error) {
	has, keyed := e.Key()
	if k.Key != nil || k.KeyB64 != nil {
		want, err := Header{Key: k.Key, KeyB64: k.KeyB64}.header()
		switch {
		case err != nil:
			return wpd.Entry{}, err
		case !keyed:
			e, keyed = wpd.Keyed([]byte(want.Key), e.Data, e.Headers...), true
		case want.Key != string(has):
			return wpd.Entry{}, fmt.Errorf("the key is %.40q, but the header kafka.key says %.40q; remove one of them", want.Key, has)
		}
	}
	switch {
	case k.Tombstone == nil, k.deletes() == e.IsTombstone():
	case !k.deletes():
		return wpd.Entry{}, errors.New("tombstone is false, but the header kafka.null makes it one; remove one of them")
	case !keyed || len(e.Data) > 0:
		return wpd.Entry{}, errors.New("a tombstone has a key and no data; want " + tombstoneExample)
	default:
		e.Headers = append(e.Headers, fragment.TombstoneHeader())
	}
	return e, nil
}

const tombstoneExample = `{"key":"k","tombstone":true}`

// Header is one header of an entry in the input.
type Header struct {
	Key      *string `json:"key,omitempty"`
	KeyB64   *[]byte `json:"key_b64,omitempty"`
	Value    *string `json:"value,omitempty"`
	ValueB64 *[]byte `json:"value_b64,omitempty"`
}

// NewEncoder returns an encoder that writes each value as a line, and leaves <, > and & as they are.
func NewEncoder(w io.Writer) *json.Encoder {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e
}

// entryInput is an entry as WriteEntry writes it, and as people do: data may be any JSON value, and
// headers may be an object.
type entryInput struct {
	LSN     json.RawMessage `json:"lsn"`  // ignored, in whatever form
	Time    json.RawMessage `json:"time"` // likewise
	Headers headersInput    `json:"headers"`
	Data    *valueInput     `json:"data"`
	DataB64 *[]byte         `json:"data_b64"`
	keying
}

// valueInput is the text of a JSON string, or any other JSON value as it is written. It is never nil once it is decoded.
type valueInput []byte

// UnmarshalJSONFrom implements jsonv2.UnmarshalerFrom.
func (v *valueInput) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	raw, err := d.ReadValue()
	switch {
	case err != nil:
		return err
	case raw.Kind() != '"':
		*v = bytes.Clone(raw)
	case bytes.IndexByte(raw, '\\') < 0:
		*v = bytes.Clone(raw[1 : len(raw)-1])
	default:
		*v, _ = jsontext.AppendUnquote(make([]byte, 0, len(raw)), raw) // decodeLine reports half a character, the only error left
	}
	return nil
}

// headersInput is a list of headers, or an object with one header per member.
type headersInput []Header

// UnmarshalJSONFrom implements jsonv2.UnmarshalerFrom. It keeps the order of an object's members,
// and repeated keys.
func (h *headersInput) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if d.PeekKind() != '{' {
		return jsonv2.UnmarshalDecode(d, (*[]Header)(h))
	}
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	for d.PeekKind() != '}' {
		name, err := d.ReadToken()
		if err != nil {
			return err
		}
		header := Header{Key: new(name.String())}
		var value *valueInput
		if err := jsonv2.UnmarshalDecode(d, &value); err != nil {
			return err
		}
		if value != nil {
			header.Value = new(string(*value))
		}
		*h = append(*h, header)
	}
	_, err := d.ReadToken()
	return err
}

// Trim returns a line without the space around it. Any line may start with a byte order mark, as
// files get concatenated. A line of which nothing is left is no entry.
func Trim(line []byte) []byte { return bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff"))) }

// Parse reads one line of WriteEntry's. Where the entry was, its lsn and
// time, is not part of the entry that is returned. What can't be taken over as
// it is written is an error.
func Parse(line []byte) (wpd.Entry, error) {
	var x entryInput
	if err := decodeLine(line, &x, "data", entryExample); err != nil {
		return wpd.Entry{}, err
	}
	return x.entry()
}

// Address says where an entry of an append to several logs goes.
type Address struct {
	Log    string   `json:"log"`
	IfTail *wpd.LSN `json:"if_tail"`
}

// ParseAddressed is Parse for a line that may also have the fields of an Address.
func ParseAddressed(line []byte) (wpd.Entry, Address, error) {
	var x struct {
		entryInput
		Address
	}
	if err := decodeLine(line, &x, "data", entryExample); err != nil {
		return wpd.Entry{}, Address{}, err
	}
	e, err := x.entry()
	return e, x.Address, err
}

const entryExample = `{"headers":[{"key":"k","value":"v"}],"data":"text"}`

// entry returns the entry that a decoded line describes.
func (x *entryInput) entry() (e wpd.Entry, err error) {
	if e.Headers, err = x.Headers.headers(); err != nil {
		return wpd.Entry{}, err
	}
	switch {
	case x.Data == nil && x.DataB64 == nil && x.deletes():
	case x.Data == nil && x.DataB64 == nil && x.keying != keying{}:
		return wpd.Entry{}, errors.New("want one of data and data_b64, or " + tombstoneExample + " to delete the key")
	case (x.Data == nil) == (x.DataB64 == nil):
		return wpd.Entry{}, errors.New("want one of data and data_b64")
	case x.Data != nil:
		e.Data = *x.Data
	default:
		e.Data = *x.DataB64
	}
	return x.apply(e)
}

// onePass accepts no more than decodeAndExplain does. It checks a line while it decodes it.
var onePass = jsonv2.JoinOptions(
	json.DefaultOptionsV1(),
	json.ReportErrorsWithLegacySemantics(false),
	jsontext.AllowInvalidUTF8(false),
	jsonv2.RejectUnknownMembers(true),
)

// decodeLine decodes the one object of a line. Its errors name the field with the payload, and give an example.
func decodeLine[T any](line []byte, whole *T, field, example string) error {
	if jsonv2.Unmarshal(line, whole, onePass) == nil {
		return nil
	}
	*whole = *new(T)
	return decodeAndExplain(line, whole, field, example)
}

// decodeAndExplain is decodeLine in several passes, which tell the usual mistakes apart.
func decodeAndExplain(line []byte, whole any, field, example string) error {
	if LooksLikeUTF16(line) {
		return errors.New("it looks like UTF-16; " + ConvertUTF16)
	}
	if bytes.HasPrefix(line, []byte("[")) {
		return fmt.Errorf(`unexpected array; want {%q:…} on each line, as jq -c '.[]' makes of an array`, field)
	}
	if !utf8.Valid(line) {
		return fmt.Errorf("it is no UTF-8; give such data in base64, as %s_b64", field)
	}
	if err := decodeObject(line, whole, example); err != nil {
		return err
	}
	if escape := halfCharacter(line); escape != nil {
		return fmt.Errorf("%s is half a character; give such data in base64, as %s_b64", escape, field)
	}
	return nil
}

// decodeObject decodes a line that has one object, without unknown fields.
func decodeObject(line []byte, whole any, example string) error {
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(whole); err != nil {
		return entryJSONError(err, example)
	}
	if rest := bytes.TrimSpace(line[d.InputOffset():]); len(rest) > 0 {
		return fmt.Errorf("%q follows the object; want one object a line", rest[:min(len(rest), 20)])
	}
	return nil
}

func (h headersInput) headers() (all []wpd.Header, _ error) {
	for i, j := range h {
		one, err := j.header()
		if err != nil {
			return nil, fmt.Errorf("header %d: %w", i+1, err)
		}
		all = append(all, one)
	}
	return all, nil
}

// entryJSONError says what package json has against a line in the line's own words: package
// json names our types.
func entryJSONError(err error, example string) error {
	what := strings.TrimPrefix(err.Error(), "json: ")
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("unexpected EOF: the object does not end on its line; want one object a line, as jq -c writes it")
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		what = "unexpected " + wrong.Value
		if wrong.Err != nil { // the type is right, but the value is not
			what = wrong.Err.Error()
		}
		if wrong.Field != "" {
			what = wrong.Field[strings.LastIndexByte(wrong.Field, '.')+1:] + ": " + what
		}
	}
	return fmt.Errorf("%s; want %s", what, example)
}

func (j Header) header() (wpd.Header, error) {
	var h wpd.Header
	switch {
	case (j.Key == nil) == (j.KeyB64 == nil):
		return h, errors.New("want one of key and key_b64")
	case j.Key != nil:
		h.Key = *j.Key
	default:
		h.Key = string(*j.KeyB64)
	}
	switch {
	case j.Value != nil && j.ValueB64 != nil:
		return h, errors.New("want one of value and value_b64")
	case j.Value != nil:
		h.Value = []byte(*j.Value)
	case j.ValueB64 != nil:
		h.Value = *j.ValueB64
	}
	return h, nil
}

// halfCharacter returns the first escape of an unpaired surrogate in a line that package json has accepted, or nil.
// That package silently puts U+FFFD there. It is the only fault that is left for the stricter jsontext to find.
func halfCharacter(line []byte) []byte {
	if !bytes.Contains(line, []byte(`\u`)) {
		return nil
	}
	_, err := jsontext.NewDecoder(bytes.NewBuffer(line), jsontext.AllowDuplicateNames(true)).ReadValue()
	if wrong, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		escape := line[wrong.ByteOffset:]
		return escape[:min(len(escape), len(`\ud800`))]
	}
	return nil
}

// ConvertUTF16 is the advice for input in UTF-16.
const ConvertUTF16 = "iconv -f UTF-16 -t UTF-8 converts it"

// LooksLikeUTF16 reports whether a line starts with a UTF-16 byte order mark, or with
// characters of which every other byte is zero.
func LooksLikeUTF16(line []byte) bool {
	if bytes.HasPrefix(line, []byte("\xff\xfe")) || bytes.HasPrefix(line, []byte("\xfe\xff")) {
		return true
	}
	line = line[:min(len(line), 16)]
	for i := 1; i < len(line); i++ {
		if (line[i] == 0) == (line[i-1] == 0) {
			return false
		}
	}
	return len(line) >= 2
}
