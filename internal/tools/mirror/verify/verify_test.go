package verify

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func TestNullDiffersFromEmpty(t *testing.T) {
	require.True(t, same(nil, nil))
	require.True(t, same([]byte{}, []byte{}))
	require.False(t, same(nil, []byte{}))
	require.False(t, same([]byte("a"), []byte("b")))
}

// The source's group moves from offset 10 to 20 during the comparison.
func TestCompareGroup(t *testing.T) {
	orders := source.Partition{Topic: "orders"}
	at := func(offset int64) map[source.Partition]source.Committed {
		return map[source.Partition]source.Committed{orders: {Offset: offset}}
	}
	before := &source.Group{Name: "g", Offsets: at(10)}
	after := &source.Group{Name: "g", Offsets: at(20)}

	for _, c := range []struct {
		name     string
		copied   groupCopy
		promoted bool
		trimmed  offsetRange
		want     Result
		text     string
	}{
		{name: "the first offset", copied: groupCopy{offsets: at(10)}, want: Equal},
		{name: "the last offset", copied: groupCopy{offsets: at(20)}, want: Equal},
		{name: "in between", copied: groupCopy{offsets: at(15)}, want: EqualInPart, text: "passed that offset"},
		{name: "behind", copied: groupCopy{offsets: at(5)}, want: Incomplete, text: "20 at the source, and 5 in wpd"},
		{name: "behind for ever", copied: groupCopy{offsets: at(5)}, promoted: true, want: Different, text: "and 5 in wpd"},
		{name: "behind, and in use", copied: groupCopy{offsets: at(5), joined: true}, want: Different, text: "has run in wpd"},
		{name: "ahead", copied: groupCopy{offsets: at(25)}, want: Different, text: "would skip records"},
		{name: "ahead, and in use", copied: groupCopy{offsets: at(25), joined: true}, want: EqualInPart, text: "has gone on"},
		{name: "no offset", want: Incomplete, text: "wpd has none"},
		{name: "unread records trimmed", copied: groupCopy{offsets: at(20)}, trimmed: offsetRange{0, 23}, want: Different, text: "offsets 20 to 22"},
		{name: "read records trimmed", copied: groupCopy{offsets: at(20)}, trimmed: offsetRange{0, 20}, want: Equal},
		{name: "unknown", copied: groupCopy{err: errors.New("no coordinator")}, want: Incomplete, text: "no coordinator"},
	} {
		t.Run(c.name, func(t *testing.T) {
			topics := map[string]*topic{"orders": {copy: &logv1.Topic{Importing: !c.promoted}}}
			item := compareGroup(before, after, c.copied, topics, map[source.Partition]offsetRange{orders: c.trimmed})
			require.Equal(t, c.want, item.Result)
			if c.want == Equal {
				require.EqualValues(t, 1, item.Equal)
				require.Empty(t, item.Findings)
				return
			}
			require.Len(t, item.Findings, 1)
			require.Contains(t, item.Findings[0].Text, c.text)
		})
	}
}
