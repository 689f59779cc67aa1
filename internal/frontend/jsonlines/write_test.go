package jsonlines

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/records"
)

// The models define the documented lines as structs for package json. The writers must give the same bytes.

type entryModel struct {
	*Source
	LSN  wpd.LSN    `json:"lsn"`
	Time *time.Time `json:"time,omitempty"`
	keying
	Headers    []Header `json:"headers,omitempty"`
	Data       *string  `json:"data,omitempty"`
	DataB64    *[]byte  `json:"data_b64,omitempty"`
	ValueBytes *int64   `json:"value_bytes,omitempty"`
}

func textOrB64(b []byte) (text *string, b64 *[]byte) {
	if utf8.Valid(b) {
		return new(string(b)), nil
	}
	return nil, &b
}

func modelOf(e wpd.Entry) entryModel {
	m := entryModel{LSN: e.LSN, Time: &e.Time}
	if key, ok := e.Key(); ok {
		m.Key, m.KeyB64 = textOrB64(key)
	}
	if e.IsTombstone() {
		m.Tombstone = new(true)
	}
	for _, h := range e.Headers {
		var j Header
		j.Key, j.KeyB64 = textOrB64([]byte(h.Key))
		j.Value, j.ValueB64 = textOrB64(h.Value)
		m.Headers = append(m.Headers, j)
	}
	m.Data, m.DataB64 = textOrB64(e.Data)
	return m
}

type recordModel struct {
	Partition int       `json:"partition"`
	Offset    int64     `json:"offset"`
	Timestamp int64     `json:"timestamp"`
	Time      time.Time `json:"time"`
	pairModel
	Tombstone bool        `json:"tombstone"`
	Headers   []pairModel `json:"headers"`
}

type pairModel struct {
	Key      any     `json:"key,omitempty"`
	KeyB64   *[]byte `json:"key_b64,omitempty"`
	Value    any     `json:"value,omitempty"`
	ValueB64 *[]byte `json:"value_b64,omitempty"`
}

func pairOf(key, value []byte) (p pairModel) {
	p.Key, p.KeyB64 = textNullOrB64(key)
	p.Value, p.ValueB64 = textNullOrB64(value)
	return p
}

func textNullOrB64(b []byte) (any, *[]byte) {
	switch {
	case b == nil:
		return (*string)(nil), nil // omitempty keeps it
	case utf8.Valid(b):
		return new(string(b)), nil
	}
	return nil, &b
}

// partsBuffer notes its largest write.
type partsBuffer struct {
	bytes.Buffer
	largest int
}

func (b *partsBuffer) Write(p []byte) (int, error) {
	b.largest = max(b.largest, len(p))
	return b.Buffer.Write(p)
}

// requireLine checks that write gives the model's line, or fails as package json does, for example after the year 9999.
func requireLine(t *testing.T, model any, write func(io.Writer) error) {
	t.Helper()
	var want bytes.Buffer
	var got partsBuffer
	wantErr := NewEncoder(&want).Encode(model)
	err := write(&got)
	require.Equal(t, wantErr != nil, err != nil, "want %v, got %v", wantErr, err)
	require.True(t, bytes.Equal(want.Bytes(), got.Bytes()), "want %.400q\n got %.400q", want.Bytes(), got.Bytes())
	require.Less(t, got.largest, 8*partBytes)
}

func requireEntryLines(t *testing.T, source *Source, e wpd.Entry) {
	whole := modelOf(e)
	whole.Source = source
	requireLine(t, whole, func(w io.Writer) error { return WriteEntry(w, source, &e) })

	stored := entryModel{LSN: e.LSN, Headers: whole.Headers, Data: whole.Data, DataB64: whole.DataB64}
	requireLine(t, stored, func(w io.Writer) error { return WriteStored(w, e) })
}

// requireValueLines takes the entry's data as the content of a large value.
func requireValueLines(t *testing.T, source *Source, e wpd.Entry) {
	content := append([]byte{}, e.Data...)
	e.Data = nil
	e.Headers = largevalue.OwnHeaders(e.Headers)
	streamed := modelOf(e)
	streamed.Source = source
	streamed.Data = nil
	streamed.DataB64 = &content
	value := largevalue.Value{Bytes: int64(len(content))}
	e.Headers = append(e.Headers, value.Header())
	requireLine(t, streamed, func(w io.Writer) error {
		return WriteValue(w, source, e, func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
	})

	sized := entryModel{Source: source, LSN: e.LSN, Time: &e.Time, Headers: streamed.Headers, ValueBytes: &value.Bytes}
	requireLine(t, sized, func(w io.Writer) error { return WriteValueSize(w, source, &e) })
}

func requireRecordLine(t *testing.T, e wpd.Entry) {
	r := records.View(3, e.LSN, e.Time, fragment.Entry{Headers: e.Headers, Data: e.Data})
	model := recordModel{r.Partition, r.Offset, r.Timestamp, e.Time, pairOf(r.Key, r.Value), r.Tombstone(), []pairModel{}}
	for _, h := range r.Headers {
		model.Headers = append(model.Headers, pairOf([]byte(h.Key), h.Value))
	}
	requireLine(t, model, func(w io.Writer) error { return WriteRecord(w, r, e.Time) })
}

// The bits of a fuzzed entry's shape.
const (
	withHeaders = 1 << iota
	withKey
	withTombstone
	withSource
	withReceipt
	withZone
	withLongFields
	shapes
)

func FuzzLinesMatchPackageJSON(f *testing.F) {
	var ascii []byte
	for c := range byte(utf8.RuneSelf) {
		ascii = append(ascii, c)
	}
	texts := []string{"", "plain", string(ascii), "a\x00\"<€\u2028𝄞x", "—\u2029\ufffd", "\xff\x01", "\xe2\x80", "\xed\xa0\x80", `\u2028`}
	for shape := range shapes {
		data, key, value := texts[shape%len(texts)], texts[shape/2%len(texts)], texts[shape/5%len(texts)]
		f.Add([]byte(data), key, []byte(value), uint64(shape), int64(1_790_000_000_000_000+shape/3*500), uint8(shape))
	}
	f.Add([]byte("x"), "kafka.null", []byte("0,1"), uint64(1<<63), int64(0), uint8(withHeaders))
	f.Add([]byte("x"), "", []byte{}, uint64(1), int64(1<<62), uint8(0))
	f.Fuzz(func(t *testing.T, data []byte, key string, value []byte, lsn uint64, micros int64, shape uint8) {
		if shape&withLongFields != 0 {
			data = bytes.Repeat(data, 2*partBytes/(len(data)+1)+1)
			value = bytes.Repeat(value, 2*partBytes/(len(value)+1)+1)
		}
		e := wpd.Entry{Data: data}
		if shape&withHeaders != 0 {
			e.Headers = []wpd.Header{{Key: key, Value: value}, {}, {Key: string(value), Value: []byte(key)}}
		}
		switch {
		case shape&withTombstone != 0:
			e = wpd.Tombstone([]byte(key), e.Headers...)
		case shape&withKey != 0:
			e = wpd.Keyed([]byte(key), data, e.Headers...)
		}
		e.LSN = wpd.LSN(lsn)
		e.Time = time.UnixMicro(micros).UTC()
		if shape&withZone != 0 {
			e.Time = e.Time.In(time.FixedZone("", 90*60))
		}
		var source *Source
		if shape&withSource != 0 && utf8.ValidString(key) && len(key) < partBytes {
			source = &Source{Log: key, LogID: wpd.LogID(lsn / 2)}
		}
		if source != nil && shape&withReceipt != 0 {
			source.Receipt = key
			source.Attempt = uint32(lsn)
		}
		requireEntryLines(t, source, e)
		requireValueLines(t, source, e)
		requireRecordLine(t, e)
	})
}

func TestLargeEntryIsWrittenInParts(t *testing.T) {
	for _, unit := range []string{"\x00", "a€\u2028𝄞", "\xff\x01"} {
		long := bytes.Repeat([]byte(unit), 10*partBytes/len(unit))
		requireEntryLines(t, nil, wpd.Entry{Data: long, Headers: []wpd.Header{{Key: string(long), Value: long}}})
	}
}

type failingWriter struct{ writes int }

var errFull = errors.New("the disk is full")

func (w *failingWriter) Write([]byte) (int, error) {
	w.writes++
	return 0, errFull
}

func TestNothingIsWrittenAfterAnError(t *testing.T) {
	var w failingWriter
	require.ErrorIs(t, WriteEntry(&w, nil, &wpd.Entry{Data: make([]byte, 4*partBytes)}), errFull)
	require.Equal(t, 1, w.writes)

	var out bytes.Buffer
	require.ErrorIs(t, WriteValue(&out, nil, wpd.Entry{LSN: 1}, func(io.Writer) error { return errFull }), errFull)
	require.Equal(t, `{"lsn":1,"time":"0001-01-01T00:00:00Z","data_b64":"`, out.String())
	requireEntryLines(t, nil, wpd.Entry{LSN: 2})
}

func TestWriteEntryReusesItsMemory(t *testing.T) {
	source := &Source{Log: "accounts/0f8fad5b-d9cb-469f-a165-70867728950e", LogID: 9}
	e := wpd.Keyed([]byte("key"), []byte("some \"text\""), wpd.Header{Key: "name", Value: []byte{0xff}})
	allocations := testing.AllocsPerRun(1000, func() { require.NoError(t, WriteEntry(io.Discard, source, &e)) })
	require.LessOrEqual(t, allocations, 2.0, "it is 0, unless the race detector drops lines from the pool")
}
