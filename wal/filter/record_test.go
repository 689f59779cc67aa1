package filter

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestRecordVariables(t *testing.T) {
	key := func(k string, more ...fragment.Header) []fragment.Header {
		return append([]fragment.Header{fragment.KeyHeader([]byte(k))}, more...)
	}
	for _, c := range []struct {
		expression string
		headers    []fragment.Header
		want       string
	}{
		{`key == "a" && key != null && key in ["a", "b"] && key.startsWith("a") && key.matches("^a$") && key < "b" && !tombstone`, key("a"), "true"},
		{`key == "a" && headers["kafka.key"] == "b"`, key("a", key("b")...), "true"},
		{`key == "" && key != null && size(key) == 0`, key(""), "true"},
		{`key == null && key != "" && !(key in ["a"])`, nil, "true"},
		{`key.startsWith("")`, nil, "missing"},
		{`key.matches(".*")`, nil, "missing"},
		{`key.lowerAscii() == ""`, nil, "missing"},
		{`bytes(key) == b"\x00\xff"`, key("\x00\xff"), "true"},
		{`int(key) == 42`, key("42"), "true"},
		{`tombstone`, key("a", fragment.TombstoneHeader()), "true"},
		{`offset == 6 && timestamp == timestamp("2023-11-14T22:13:20Z")`, nil, "true"},
		{`timestamp == timestamp("1970-01-01T00:00:00.005Z")`, []fragment.Header{{Key: "kafka.time", Value: []byte("5")}}, "true"},
		{ForRecords(`headers == {"kafka.key": "b"} && key == "a" && tombstone`), key("a", fragment.Header{Key: "kafka.kafka.key", Value: []byte("b")}, fragment.TombstoneHeader()), "true"},
		// The variable of a loop hides the entry's.
		{`headers.exists(key, key == "kafka.key") && [1].all(key, key == 1) && ["x"].all(offset, offset == "x")`, key("a"), "true"},
	} {
		e := entry("")
		e.Headers = c.headers
		require.Equal(t, c.want, outcome(t, compile(t, c.expression), e), c.expression)
	}
	_, err := Compile(`key == 42`)
	require.ErrorContains(t, err, "string")
}
