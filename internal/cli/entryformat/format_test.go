package entryformat

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/entryformat/entrytest"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

func TestEntryJSONRoundTrip(t *testing.T) {
	for i, e := range entrytest.StrangeEntries {
		e.LSN, e.Time = wpd.LSN(i+1), time.UnixMicro(1_790_000_000_123_456).UTC()
		var out bytes.Buffer
		w := bufio.NewWriter(&out)
		require.NoError(t, NewWriter(w, "json", false).Write(&e))
		require.NoError(t, w.Flush())
		line := out.String()
		require.Equal(t, 1, strings.Count(line, "\n"), line)
		require.True(t, strings.HasSuffix(line, "\n"))
		got, err := jsonlines.Parse([]byte(strings.TrimSuffix(line, "\n")))
		require.NoError(t, err, line)
		entrytest.RequireSameEntry(t, e, got)
		require.Zero(t, got.LSN, "where it was is not taken over")
		var x struct {
			LSN     uint64    `json:"lsn"`
			Time    time.Time `json:"time"`
			Data    *string   `json:"data"`
			DataB64 *string   `json:"data_b64"`
		}
		require.NoError(t, json.Unmarshal(out.Bytes(), &x))
		require.EqualValues(t, e.LSN, x.LSN)
		require.Equal(t, e.Time, x.Time)
		require.True(t, (x.Data == nil) != (x.DataB64 == nil), line)
	}
}

func lineOf(t testing.TB, e wpd.Entry) []byte {
	var line bytes.Buffer
	require.NoError(t, jsonlines.WriteEntry(&line, nil, &e))
	return bytes.TrimSuffix(line.Bytes(), []byte("\n"))
}

func TestEntryJSONText(t *testing.T) {
	b := lineOf(t, wpd.Entry{
		LSN: 5, Time: time.UnixMicro(1_790_000_000_000_001).UTC(), Headers: []wpd.Header{entrytest.Header("k", "v"), entrytest.Header("b", "\xff")}, Data: []byte("hé"),
	})
	require.Equal(t, `{"lsn":5,"time":"2026-09-21T14:13:20.000001Z","headers":[{"key":"k","value":"v"},{"key":"b","value_b64":"/w=="}],"data":"hé"}`, string(b))
	b = lineOf(t, wpd.Entry{LSN: 6, Data: []byte{0xff}})
	require.Equal(t, `{"lsn":6,"time":"0001-01-01T00:00:00Z","data_b64":"/w=="}`, string(b))
}

func TestLargeValueAsYAML(t *testing.T) {
	var out bytes.Buffer
	w := bufio.NewWriter(&out)
	require.NoError(t, NewWriter(w, "yaml", false).WriteValue(wpd.Entry{LSN: 6}, func(w io.Writer) error {
		_, err := io.WriteString(w, "text")
		return err
	}))
	require.NoError(t, w.Flush())
	require.Equal(t, "---\nlsn: 6\ntime: \"0001-01-01T00:00:00Z\"\ndata_b64: \"dGV4dA==\"\n", out.String())
}

func TestParseEntryJSONTakes(t *testing.T) {
	for in, want := range map[string]wpd.Entry{
		`{"data":""}`:                                        {Data: []byte{}},
		` {"data" : "a" } `:                                  {Data: []byte("a")},
		`{"data_b64":"/w=="}`:                                {Data: []byte{0xff}},
		`{"data":"\ud83d\ude00"}`:                            {Data: []byte("😀")},
		`{"data":"\\ud83d"}`:                                 {Data: []byte(`\ud83d`)},
		`{"data":"\ufffd"}`:                                  {Data: []byte("\ufffd")},
		`{"data":"x","headers":null}`:                        {Data: []byte("x")},
		`{"data":"x","lsn":9,"time":null}`:                   {Data: []byte("x")},
		`{"data":"x","lsn":"9","time":"2026-12-26 10:00"}`:   {Data: []byte("x")},
		`{"data":5}`:                                         {Data: []byte("5")},
		`{"data": {"id": 1.0, "a":[12345678901234567890]} }`: {Data: []byte(`{"id": 1.0, "a":[12345678901234567890]}`)},
		`{"headers":{},"data":false}`:                        {Data: []byte("false")},
		`{"headers":{"z":"v","a":7,"z":null},"data":"x"}`: {
			Data: []byte("x"), Headers: []wpd.Header{entrytest.Header("z", "v"), entrytest.Header("a", "7"), entrytest.Header("z", "")}},
		`{"data":"x","headers":[{"key":"a"},{"key_b64":"/w==","value_b64":""}]}`: {
			Data: []byte("x"), Headers: []wpd.Header{entrytest.Header("a", ""), entrytest.Header("\xff", "")}},
	} {
		got, err := jsonlines.Parse([]byte(in))
		require.NoError(t, err, in)
		entrytest.RequireSameEntry(t, want, got)
	}
}

func TestParseEntryJSONRefuses(t *testing.T) {
	for in, want := range map[string]string{
		`{}`:                             "want one of data and data_b64",
		`{"data":"a","data_b64":"YQ=="}`: "want one of data and data_b64",
		`{"data":null}`:                  "want one of data and data_b64",
		`{"data_b64":5}`:                 `data_b64: unexpected number; want {"headers":[{"key":"k","value":"v"}],"data":"text"}`,
		`{"headers":"k=v"}`:              "headers: unexpected string; want {",
		`{"headers":[{"kye":"k"}]}`:      `unknown field "kye"`,
		"\xff\xfe{\x00}\x00":             "UTF-16",
		"\x00{\x00}":                     "UTF-16",
		`{"headers":[{"key":5}]}`:        "key: unexpected number; want {",
		`{"daat":"a"}`:                   `unknown field "daat"; want {`,
		`{"data":"a"} {"data":"b"}`:      "want one object a line",
		`{"data":"a"`:                    "unexpected EOF",
		`["a"]`:                          "unexpected array; want {",
		`hello`:                          "invalid character",
		"{\"data\":\"\xff\"}":            "no UTF-8",
		`{"data":"\ud83d"}`:              `\ud83d is half a character`,
		`{"data":"\uDE00x"}`:             `\uDE00 is half a character`,
		`{"data":"\\\ud83d\ud83d"}`:      `\ud83d is half a character`,
		`{"data_b64":"%"}`:               "illegal base64",
		`{"data":"a","headers":[{}]}`:    "header 1: want one of key and key_b64",
		`{"data":"a","headers":[{"key":"a"},{"key":"b","value":"","value_b64":""}]}`: "header 2: want one of value",
	} {
		_, err := jsonlines.Parse([]byte(in))
		require.ErrorContains(t, err, want, in)
	}
}

func TestEntryWriter(t *testing.T) {
	cut := wpd.Entry{Headers: Unterminated, Data: []byte("end")}
	a, b := wpd.Entry{Data: []byte("a")}, wpd.Entry{Headers: []wpd.Header{entrytest.Header("k", "v")}, Data: []byte{}}
	for _, c := range []struct {
		format  string
		settle  bool
		entries []wpd.Entry
		want    string
	}{
		{"lines", true, nil, ""},
		{"lines", true, []wpd.Entry{a, b}, "a\n\n"},
		{"lines", true, []wpd.Entry{a, cut}, "a\nend"},
		{"lines", true, []wpd.Entry{cut, a}, "end\na\n"},
		{"lines", true, []wpd.Entry{cut, cut}, "end\nend"},
		{"lines", false, []wpd.Entry{a, cut}, "a\nend\n"},
		{"raw", true, []wpd.Entry{a, cut, b}, "aend"},
		{"length", true, []wpd.Entry{a, b, cut}, "\x00\x00\x00\x01a\x00\x00\x00\x00\x00\x00\x00\x03end"},
	} {
		var out bytes.Buffer
		w := bufio.NewWriter(&out)
		x := NewWriter(w, c.format, c.settle)
		for _, e := range c.entries {
			require.NoError(t, x.Write(&e))
		}
		require.NoError(t, w.Flush())
		require.Equal(t, c.want, out.String(), "%+v", c)
	}
}

// A mark that only looks like ours is none.
func TestLacksNewline(t *testing.T) {
	require.True(t, LacksNewline([]wpd.Header{entrytest.Header("a", "b"), entrytest.Header(NewlineHeader, "none")}))
	require.False(t, LacksNewline([]wpd.Header{entrytest.Header(NewlineHeader, "")}))
	require.False(t, LacksNewline([]wpd.Header{entrytest.Header("none", NewlineHeader)}))
	require.False(t, LacksNewline(nil))
}

func FuzzEntryJSON(f *testing.F) {
	for _, e := range entrytest.StrangeEntries {
		f.Add(lineOf(f, e))
	}
	f.Add([]byte(`{"data":"\ud83d"}`))
	f.Add([]byte(`{"data":"\`))
	f.Add([]byte(`{"data":"\u12`))
	f.Fuzz(func(t *testing.T, line []byte) {
		e, err := jsonlines.Parse(line)
		if err != nil {
			return
		}
		b := lineOf(t, e)
		again, err := jsonlines.Parse(b)
		require.NoError(t, err, "%q", b)
		entrytest.RequireSameEntry(t, e, again)
	})
}
