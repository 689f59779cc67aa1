package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/streams"
)

func (p position) text() string { return strings.TrimSuffix(Offset(p.next)+"_"+p.life.String(), "_") }

func FuzzOffset(f *testing.F) {
	for _, life := range []string{"_0a1b2c3d7", "_", "a", "_a_b", "_G", "_ai2", "_ai", "_ai0", "_ai02", "_i2"} {
		f.Add("0000000000000000_0000000000000003"+life, uint64(4), uint64(1<<64-1))
	}
	f.Add("0000000000000000_0000000000000000", uint64(0), uint64(9))
	f.Add("9999999999999999_9999999999999999", uint64(9_999_999_999_999_999), uint64(10_000_000_000_000_000))
	f.Add("+000000000000000_000000000000_001", uint64(1<<63-1), uint64(1))
	f.Fuzz(func(t *testing.T, text string, x, y uint64) {
		if p, err := parsePosition(text); err == nil {
			require.Equal(t, text, p.text(), "a position has one offset")
		} else {
			require.Equal(t, http.StatusBadRequest, StatusOf(err))
		}
		a, b := fragment.LSN(x%(1<<63)+1), fragment.LSN(y%(1<<63)+1)
		st := stream{Log: streams.Log{ID: fragment.LogID(y), Incarnation: y}}
		require.Equal(t, a < b, st.offset(a) < st.offset(b))
		back, err := parsePosition(st.offset(a))
		require.NoError(t, err)
		require.Equal(t, position{next: a, life: st.life()}, back)
		back, err = parsePosition(Offset(a)) // as releases gave it out below feature level 4
		require.NoError(t, err)
		require.Equal(t, position{next: a}, back)
	})
}

// FuzzHeaders checks that a request is refused as the client's fault, or fits what is stored.
func FuzzHeaders(f *testing.F) {
	f.Add("Content-Type: text/plain; a=\""+strings.Repeat(`\"`, 118)+"\"\nStream-TTL: 3153600000\nStream-Forked-From: /v1/stream/a", "offset=-1&live=sse&cursor=9")
	f.Add("Producer-Id: p\nProducer-Epoch: 9007199254740991\nProducer-Seq: 0\nStream-Seq: x\nStream-Closed: TRUE", "offset=now&offset=")
	f.Add("Stream-Expires-At: 0000-01-01T00:00:00+23:00\nStream-Fork-Offset: -1\nStream-Fork-Sub-Offset: 01", "%zz")
	f.Fuzz(func(t *testing.T, lines, query string) {
		h := make(http.Header)
		for line := range strings.SplitSeq(lines, "\n") {
			key, value, _ := strings.Cut(line, ": ")
			h.Add(key, value)
		}
		accepted := func(err error) bool {
			if err != nil {
				require.Contains(t, []int{http.StatusBadRequest, http.StatusNotFound}, StatusOf(err))
			}
			return err == nil
		}
		if p, _, err := parsePost(h); accepted(err) {
			require.LessOrEqual(t, max(len(p.Producer), len(p.Seq)), 255)
			require.LessOrEqual(t, max(p.Epoch, p.Sequence), uint64(counterMax))
			require.True(t, p.Producer != "" || p.Epoch == 0 && p.Sequence == 0)
		}
		if q, err := parsePut(h); accepted(err) {
			q.Content, q.Start = digest(), 1<<63
			stored := q.String()
			require.Regexp(t, `^[ -~]*$`, stored)
			require.LessOrEqual(t, len(stored), 1<<10)
			back, err := streams.ParseAttributes(stored)
			require.NoError(t, err)
			require.Equal(t, q.Attributes, back)
			require.Equal(t, q.Expiry(1) != 0, q.TTL != nil || q.ExpiresAt != nil)
		}
		if q, err := parseGet(query, h); accepted(err) && q.from.next != 0 {
			values, _ := url.ParseQuery(query)
			require.Contains(t, []string{values.Get("offset"), h.Get("Last-Event-ID")}, q.from.text())
		}
	})
}

// FuzzBody checks the splitting of JSON against the standard library, and that no text can
// leave its event.
func FuzzBody(f *testing.F) {
	f.Add([]byte(" [ 1 ,\n[2, 3],{\"a\" : \"]\"} , null,-0.5e1 ] "))
	f.Add([]byte("a\r\n\r\nevent: control\r data\n"))
	f.Fuzz(func(t *testing.T, body []byte) {
		var elements []json.RawMessage
		if messages, err := split(jsonType, body); err == nil && bytes.HasPrefix(bytes.TrimSpace(body), []byte("[")) {
			require.NoError(t, json.Unmarshal(body, &elements))
			require.Len(t, messages, len(elements))
			for i, e := range elements {
				require.Equal(t, string(e), string(messages[i]))
			}
		}
		var event bytes.Buffer
		writeLines(&event, body)
		var got []string
		for line := range strings.Lines(event.String()) {
			data, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "data:")
			require.True(t, ok)
			got = append(got, strings.TrimPrefix(data, " "))
		}
		require.Equal(t, strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(body)), strings.Join(got, "\n"))
	})
}
