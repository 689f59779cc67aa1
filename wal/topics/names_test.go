package topics_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestLogName(t *testing.T) {
	longest := strings.Repeat("x", 249)
	for topic, want := range map[string]string{
		"azAZ09._-":  "azAZ09._-",
		longest:      longest,
		"eu..orders": "eu/orders",
		"a..b..c":    "a/b/c",
		"a...b":      "a/.b",
		// With slashes, these would be no names of logs.
		"a..":    "a..",
		"..a":    "..a",
		"a....b": "a....b",
		"a...":   "a...",
		"a..b..": "a..b..",
		"...":    "...",
	} {
		got, err := topics.LogName(topic)
		require.NoError(t, err, topic)
		require.Equal(t, want, got)
	}
	for _, topic := range []string{"", ".", "..", longest + "x", "a/b", "a~0", "$a", "a b", "é", "@", "[", "`", "{", ":"} {
		_, err := topics.LogName(topic)
		require.ErrorIs(t, err, topics.ErrName, "%q", topic)
		require.ErrorIs(t, err, api.ErrInvalid)
	}
}

// Permissions are checked on the log's name, so no two topics may have the same.
func TestNameOfReversesLogName(t *testing.T) {
	names := []string{""}
	for i := 0; len(names[i]) < 8; i++ {
		names = append(names, names[i]+"a", names[i]+".")
	}
	for _, topic := range names {
		if topic == "" || topic == "." || topic == ".." {
			continue
		}
		log, err := topics.LogName(topic)
		require.NoError(t, err)
		back, ok := topics.NameOf(log)
		require.True(t, ok, log)
		require.Equal(t, topic, back)
	}
	for _, log := range []string{"a..b", "a./b", "a:b", strings.Repeat("a/", 83) + "a"} {
		_, ok := topics.NameOf(log)
		require.False(t, ok, log)
	}
}

func TestReservedNames(t *testing.T) {
	for _, topic := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"} {
		require.ErrorIs(t, topics.CheckUnreserved(topic), topics.ErrName)
	}
	require.NoError(t, topics.CheckUnreserved("__mine"))
}

// firstOf returns a function that finds the first of some logs with a prefix.
func firstOf(logs ...string) func(string) (string, error) {
	slices.Sort(logs)
	return func(prefix string) (string, error) {
		if i := slices.IndexFunc(logs, func(log string) bool { return strings.HasPrefix(log, prefix) }); i >= 0 {
			return logs[i], nil
		}
		return "", nil
	}
}

func TestOtherLog(t *testing.T) {
	for _, c := range []struct {
		topic string
		logs  []string
		want  string
	}{
		{"a", []string{"a", "ab"}, ""},
		{"a..b", []string{"a/b"}, ""},
		{"a..b", []string{"a/b", "a..b"}, "a..b"},
		{"a..b", []string{"a..bc"}, ""},
		{"a...b", []string{"a/.b", "a./b"}, "a./b"},
		{"a...b", []string{"a...b"}, "a...b"},
		{"a..b..c", []string{"a..b/c"}, "a..b/c"},
		{"a/b..c", []string{"a/b/c", "a/b..c"}, "a/b..c"},
	} {
		got, err := topics.OtherLog(c.topic, firstOf(c.logs...))
		require.NoError(t, err)
		require.Equal(t, c.want, got, "%s among %q", c.topic, c.logs)
	}

	failure := errors.New("no list")
	_, err := topics.OtherLog("a..b", func(string) (string, error) { return "", failure })
	require.ErrorIs(t, err, failure)
}

func TestOtherLogDoesNotTryEverySpelling(t *testing.T) {
	const pairs = 12
	lookups := 0
	other, err := topics.OtherLog(strings.Repeat("a..", pairs)+"a", func(string) (string, error) {
		lookups++
		return "", nil
	})
	require.NoError(t, err)
	require.Empty(t, other)
	require.LessOrEqual(t, lookups, pairs)
}
