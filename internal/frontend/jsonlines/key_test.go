package jsonlines

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestKeysAndTombstones(t *testing.T) {
	k := []byte("k")
	for line, want := range map[string]wpd.Entry{
		`{"key":"k","data":"v"}`:                           wpd.Keyed(k, []byte("v")),
		`{"key":"","data":"","tombstone":false}`:           wpd.Keyed(nil, nil),
		`{"key_b64":"/w==","tombstone":true}`:              wpd.Tombstone([]byte{255}),
		`{"key":"k","tombstone":true,"headers":{"h":"k"}}`: wpd.Tombstone(k, wpd.Header{Key: "h", Value: k}),
	} {
		var printed bytes.Buffer
		require.NoError(t, WriteEntry(&printed, nil, &want))
		for _, line := range []string{line, printed.String()} {
			got, err := Parse([]byte(line))
			require.NoError(t, err, line)
			require.Equal(t, modelOf(want), modelOf(got), line)
		}
	}
	for line, want := range map[string]string{
		`{"key":"k","data":null}`:                           "to delete the key",
		`{"tombstone":true}`:                                "has a key and no data",
		`{"key":"k","data":"v","tombstone":true}`:           "has a key and no data",
		`{"key":"k","key_b64":"","data":""}`:                "one of key and key_b64",
		`{"key":"k","headers":{"kafka.key":"j"},"data":""}`: "remove one of them",
	} {
		_, err := Parse([]byte(line))
		require.ErrorContains(t, err, want, line)
	}
}
