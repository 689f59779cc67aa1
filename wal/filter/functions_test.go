package filter

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

func TestNowAndLowerASCII(t *testing.T) {
	hourAgo := fragment.Micros(time.Now().Add(-time.Hour).UnixMicro())
	for _, c := range []struct {
		expression, data string
		want             bool
	}{
		{`time > now() - duration("2h")`, "", true},
		{`time > now() - duration("30m")`, "", false},
		{`timestamp(json.due) < now()`, `{"due":"2001-01-01T00:00:00Z"}`, true},
		{`text.lowerAscii().contains("timeout")`, "\xff TimeOut", true},
		{`text.lowerAscii() == "Éa@[z"`, "ÉA@[Z", true},
		{`json.level.lowerAscii() == "error"`, `{"level":"ERROR"}`, true},
		{`json.level.lowerAscii() == "5"`, `{"level":5}`, false},
	} {
		f, err := Compile(c.expression)
		require.NoError(t, err, c.expression)
		data := []byte(c.data)
		got, err := f.Match(api.Match{Entry: fragment.Entry{Data: data}, Time: hourAgo})
		require.NoError(t, err)
		require.Equal(t, c.want, got, c.expression)
		require.Equal(t, c.data, string(data), "the entry is shared")
		require.Equal(t, strings.Contains(c.expression, "now()"), f.UsesClock())
	}

	f, err := Compile(strings.Repeat(`text.lowerAscii() == "a" || `, 20) + "false")
	require.NoError(t, err)
	_, err = f.Match(api.Match{Entry: fragment.Entry{Data: make([]byte, 4<<20)}})
	require.ErrorContains(t, err, "costs too much")
}
