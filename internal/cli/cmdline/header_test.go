package cmdline

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestParseHeaders(t *testing.T) {
	header := func(key, value string) wpd.Header { return wpd.Header{Key: key, Value: []byte(value)} }
	headers, err := ParseHeaders([]string{"a=b", "a=c=d", "k=", "x=1,2"})
	require.NoError(t, err)
	require.Equal(t, []wpd.Header{header("a", "b"), header("a", "c=d"), header("k", ""), header("x", "1,2")}, headers)
	for _, in := range []string{"", "a", "=v", "="} {
		_, err := ParseHeaders([]string{in})
		require.ErrorContains(t, err, "-H is", in)
	}
}
