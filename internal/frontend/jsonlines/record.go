package jsonlines

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/wal/records"
)

// recordInput is a record as WriteRecord writes it, and as people do; see entryInput.
type recordInput struct {
	Partition *uint16         `json:"partition"`
	Offset    json.RawMessage `json:"offset"` // ignored
	Time      json.RawMessage `json:"time"`   // ignored
	Timestamp *valueInput     `json:"timestamp"`
	Key       nullableInput   `json:"key"`
	KeyB64    *[]byte         `json:"key_b64"`
	Value     nullableInput   `json:"value"`
	ValueB64  *[]byte         `json:"value_b64"`
	Tombstone *bool           `json:"tombstone"`
	Headers   headersInput    `json:"headers"`
}

// nullableInput is a valueInput that tells null from a missing field.
type nullableInput struct {
	given bool
	text  *valueInput
}

// UnmarshalJSONFrom implements jsonv2.UnmarshalerFrom.
func (n *nullableInput) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if n.given {
		return errors.New("the key or the value is given twice")
	}
	n.given = true
	return jsonv2.UnmarshalDecode(d, &n.text)
}

func (n nullableInput) or(name string, b64 *[]byte) ([]byte, error) {
	switch {
	case n.text != nil && b64 != nil:
		return nil, fmt.Errorf("want one of %s and %[1]s_b64", name)
	case n.text != nil:
		return *n.text, nil
	case b64 != nil:
		return *b64, nil
	}
	return nil, nil
}

// ParseRecord reads one line of WriteRecord's. The result has no offset, and the partition -1 if the line names none.
// parseTime reads a timestamp that is not a number.
func ParseRecord(line []byte, parseTime func(string) (time.Time, error)) (r records.Record, err error) {
	var x recordInput
	if err := decodeLine(line, &x, "value", `{"key":"k","value":"text","headers":{"name":"v"}}`); err != nil {
		return r, err
	}
	r.Partition = -1
	if x.Partition != nil {
		r.Partition = int(*x.Partition)
	}
	if r.Key, err = x.Key.or("key", x.KeyB64); err != nil {
		return r, err
	}
	if r.Value, err = x.Value.or("value", x.ValueB64); err != nil {
		return r, err
	}
	switch deletes := x.Tombstone != nil && *x.Tombstone; {
	case !x.Value.given && r.Value == nil && !deletes:
		return r, errors.New("want one of value and value_b64, or " + tombstoneExample + " to delete the key")
	case x.Tombstone != nil && deletes != r.Tombstone():
		return r, fmt.Errorf("tombstone is %t, but a record is one exactly if it has a key and its value is null", deletes)
	}
	r.CreateTime = x.Timestamp != nil
	if r.CreateTime {
		if r.Timestamp, err = parseTimestamp(string(*x.Timestamp), parseTime); err != nil {
			return r, err
		}
	}
	r.Headers, err = x.Headers.headers()
	return r, err
}

func parseTimestamp(text string, parseTime func(string) (time.Time, error)) (int64, error) {
	if millis, err := json.Number(text).Int64(); err == nil {
		return millis, nil
	}
	t, err := parseTime(text)
	if err != nil {
		return 0, fmt.Errorf("timestamp is %.40q, which is neither whole milliseconds since 1970 nor a time; %w", text, err)
	}
	return t.UnixMilli(), nil
}
