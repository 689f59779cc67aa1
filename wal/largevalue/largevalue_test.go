package largevalue

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

var digits = Stored{
	Value: Value{ID: ID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, First: 7, Sum: Sum{Bytes: 9, Chunks: 3, CRC: 0xe3069283}},
	LSN:   12,
}

// golden returns the entries of the golden file, which has the value digits.
func golden(t *testing.T) (entries []fragment.Entry) {
	text, err := os.ReadFile("testdata/value.jsonl")
	require.NoError(t, err)
	for line := range bytes.Lines(text) {
		var stored struct {
			Headers []struct{ Key, Value string }
			Data    string
		}
		require.NoError(t, json.Unmarshal(line, &stored))
		e := fragment.Entry{Data: []byte(stored.Data)}
		for _, h := range stored.Headers {
			e.Headers = append(e.Headers, fragment.Header{Key: h.Key, Value: []byte(h.Value)})
		}
		entries = append(entries, e)
	}
	return entries
}

// readerOf reads digits from entries. The entry at an index in errs is replaced by that error.
func readerOf(entries []fragment.Entry, errs map[int]error) *Reader {
	i := -1
	return NewReader(digits, func() (fragment.Entry, error) {
		i++
		switch {
		case errs[i] != nil:
			return fragment.Entry{}, errs[i]
		case i >= len(entries):
			return fragment.Entry{}, io.EOF
		}
		return entries[i], nil
	})
}

func TestGolden(t *testing.T) {
	entries := golden(t)
	final := entries[5].Headers
	value, ok := Of(final)
	require.True(t, ok)
	require.Equal(t, digits.Value, value)
	require.Equal(t, final[1], digits.Header())
	require.Equal(t, final[:1], OwnHeaders(final))
	require.Equal(t, entries[3].Headers[0], Chunk{ID: digits.ID, Index: 1}.Header())
	require.NoError(t, digits.Check())
	require.NoError(t, iotest.TestReader(readerOf(entries[:5], nil), []byte("123456789")))
}

func TestOtherHeadersOfTheSameNames(t *testing.T) {
	chunk := string(Chunk{ID: digits.ID, Index: 1}.Header().Value)
	final := string(digits.Header().Value)
	for _, text := range []string{
		"", "1", "id=00 index=1", chunk + " ", strings.ToUpper(chunk), strings.Replace(chunk, "=1", "=01", 1),
		final + "0", strings.Replace(final, "bytes=9", "bytes=-9", 1),
	} {
		headers := []fragment.Header{{Key: chunkKey, Value: []byte(text)}, {Key: valueKey, Value: []byte(text)}}
		require.False(t, IsChunk(headers), text)
		require.Equal(t, headers, OwnHeaders(headers), text)
	}
}

func TestDamagedValue(t *testing.T) {
	entries := golden(t)[:5]
	loss := &api.DataLossError{From: 8, To: 9}
	data, err := io.ReadAll(readerOf(entries, map[int]error{1: loss}))
	require.NoError(t, err, "the lost entry was no chunk of the value")
	require.Equal(t, "123456789", string(data))

	changed := slices.Clone(entries)
	changed[0].Data = []byte("1334")
	for why, r := range map[string]*Reader{
		"chunk 1 of 3 is missing: data loss": readerOf(entries, map[int]error{3: loss}),
		"chunk 0 of 3 is missing":            readerOf(entries[1:], nil),
		"chunk 2 of 3 is missing":            readerOf(entries[:4], nil),
		"checksum e3069283":                  readerOf(changed, nil),
	} {
		for range 2 {
			data, err := io.ReadAll(r)
			require.ErrorAs(t, err, new(*api.DataLossError))
			require.ErrorContains(t, err, why)
			require.Less(t, len(data), 9)
		}
	}

	copied := digits
	copied.LSN = 6
	require.ErrorContains(t, copied.Check(), "copied from another log")
}

func TestLimit(t *testing.T) {
	_, err := Limit(strings.NewReader("1234"), 3)
	require.ErrorAs(t, err, new(*api.LimitError))
	section := io.NewSectionReader(strings.NewReader("1234"), 0, 4)
	_, err = Limit(section, 3)
	require.ErrorAs(t, err, new(*api.LimitError))

	_, err = section.Seek(1, io.SeekStart)
	require.NoError(t, err)
	r, err := Limit(section, 3)
	require.NoError(t, err)
	require.NoError(t, iotest.TestReader(r, []byte("234")))

	r, err = Limit(iotest.OneByteReader(strings.NewReader("1234")), 3)
	require.NoError(t, err)
	_, err = io.ReadAll(r)
	require.ErrorAs(t, err, new(*api.LimitError))
}
