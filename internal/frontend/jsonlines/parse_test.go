package jsonlines

import (
	"encoding/base64"
	jsonv2 "encoding/json/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var sampleLines = []string{
	`{"data":"text"}`, `{"data":""}`, `{"data":null}`, `{"data":"a\"\u00e9\n"}`, `{"data": {"id": 3} }`, `{"DATA":"x","data":"y"}`,
	`{"data":"\ud800"}`, `{"data":{"a":"\ud800"}}`, "{\"data\":\"\xff\"}", `{"data":"x"} {}`, `{"data":"x"`, `[{"data":"x"}]`, `null`,
	`{"lsn":1,"time":"2026-01-31T00:00:00Z","key":"k","data_b64":"/w=="}`, `{"data_b64":"!"}`, `{"data":"x","other":1}`,
	`{"headers":{"a":"1","a":2,"b":null},"data":"x"}`, `{"headers":[{"key":"k","value_b64":"/w=="}],"data":"x"}`,
	`{"headers":null,"data":"x"}`, `{"headers":1,"data":"x"}`, `{"headers":[1],"data":"x"}`, `{"headers":[{"key":1}],"data":"x"}`,
	`{"headers":[{"name":"k"}],"data":"x"}`, `{"headers":{"\ud800":"v"},"data":"x"}`, `{"headers":{"a":"1"},"headers":{"b":"2"},"data":"x"}`,
	`{"key":"k","tombstone":true}`, `{"key":"k","value":null}`, `{"key":null,"value":"","timestamp":5,"partition":1}`,
	`{"value":"a","value":"b"}`, `{"value":"a","partition":-1}`,
}

func requireSameInOnePass[T any](t *testing.T, line []byte) {
	var quick, explained T
	if jsonv2.Unmarshal(line, &quick, onePass) == nil {
		require.NoError(t, decodeAndExplain(line, &explained, "data", entryExample))
		require.Equal(t, explained, quick)
	}
}

func FuzzOnePassAcceptsNoMore(f *testing.F) {
	for _, line := range sampleLines {
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		requireSameInOnePass[entryInput](t, line)
		requireSameInOnePass[recordInput](t, line)
	})
}

func TestRightLinesNeedOnePass(t *testing.T) {
	for _, line := range []string{
		`{"data":"a\"b"}`, `{"data":{"id":3}}`, `{"headers":{"a":"1","a":2},"data":"x"}`,
		`{"lsn":1,"time":"2026-01-31T00:00:00Z","key":"k","headers":[{"key":"k","value":"v"}],"data_b64":"/w=="}`,
	} {
		require.NoError(t, jsonv2.Unmarshal([]byte(line), new(entryInput), onePass), line)
	}
}

func BenchmarkParse(b *testing.B) {
	large := strings.Repeat("0123456789abcdef", 32<<10)
	for name, text := range map[string]string{
		"string":       `{"data":"{\"id\":123456,\"v\":456}"}`,
		"object":       `{"data":{"id":123456,"v":456}}`,
		"headers":      `{"headers":{"region":"eu"},"data":"twenty bytes of text"}`,
		"large":        `{"data":"` + large + `"}`,
		"large base64": `{"data_b64":"` + base64.StdEncoding.EncodeToString([]byte(large)) + `"}`,
	} {
		b.Run(name, func(b *testing.B) {
			line := []byte(text)
			b.SetBytes(int64(len(line)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := Parse(line); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
