// Package entrytest has sample entries for the tests of formats. Only tests import it.
package entrytest

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// Header makes a header of two strings.
func Header(key, value string) wpd.Header { return wpd.Header{Key: key, Value: []byte(value)} }

// StrangeEntries are entries that are easy to get wrong.
var StrangeEntries = []wpd.Entry{
	{Data: []byte{}},
	{Data: []byte("plain")},
	{Data: []byte("two\nlines\n")},
	{Data: []byte("\r\n")},
	{Data: []byte(`{"a":"b\\"}`)},
	{Data: []byte("\x00\x01\x1f\x7f\u2028\ufeff\ufffd\U0001f600<&>")},
	{Data: []byte("\xff\xfe\x00")},
	{Data: []byte("\xed\xa0\x80")}, // half a character, as UTF-8 would have it
	{Data: []byte(`\ud800 is no escape here`)},
	{Headers: []wpd.Header{Header("k", "v")}, Data: []byte("x")},
	{Headers: []wpd.Header{Header("k", "1"), Header("a", "2"), Header("k", "1"), Header("k", "")}, Data: []byte{}},
	{Headers: []wpd.Header{Header("", ""), Header("bin", "\xff"), Header("\xfe", "\x00")}, Data: []byte("y")},
	{Headers: []wpd.Header{Header("data_b64", "!")}, Data: bytes.Repeat([]byte{0xc3}, 1000)},
}

// RequireSameEntry compares the data and the headers of two entries.
func RequireSameEntry(t *testing.T, want, got wpd.Entry) {
	t.Helper()
	require.Equal(t, string(want.Data), string(got.Data))
	require.Equal(t, len(want.Headers), len(got.Headers))
	for i, h := range want.Headers {
		require.Equal(t, h.Key, got.Headers[i].Key)
		require.Equal(t, string(h.Value), string(got.Headers[i].Value))
	}
}
