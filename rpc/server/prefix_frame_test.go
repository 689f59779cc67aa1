package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// A client must get the same entries from a read of a prefix as from any other call.
func FuzzPrefixFrameHasTheEntriesOfOtherReads(f *testing.F) {
	mark := largevalue.Value{First: 3, Chunks: 2, Bytes: 5 << 20}.Header()
	f.Add([]byte(nil), "", []byte(nil), uint64(0), int64(0))
	f.Add([]byte("data"), "key", []byte("value"), uint64(1), int64(1_790_000_000_000_000))
	f.Add(make([]byte, 20_000), "\xff", make([]byte, 127), uint64(1<<63), int64(-1))
	f.Add([]byte(nil), mark.Key, mark.Value, uint64(5), int64(7))
	f.Fuzz(func(t *testing.T, data []byte, key string, value []byte, lsn uint64, micros int64) {
		plain := api.Match{Entry: fragment.Entry{Data: data}, LSN: fragment.LSN(lsn), Time: fragment.Micros(micros)}
		headed := plain
		headed.Headers = []fragment.Header{{Key: "first", Value: data}, {Key: key, Value: value}, {}}
		entries := []api.Match{plain, headed, {}}
		page := api.PrefixPage{Position: "p", Runs: []api.PrefixRun{{Name: "a/1", Log: 300, Entries: entries}, {}}}
		for valueHeaders, convert := range map[bool]func([]api.Match) []*logv1.Entry{true: entriesTo, false: valuesTo} {
			frame, err := rpc.NewPrefixFrame(page, valueHeaders)
			require.NoError(t, err)
			encoded, err := rpc.Codec{}.Marshal(frame)
			require.NoError(t, err)
			var got logv1.ReadPrefixResponse
			require.NoError(t, proto.Unmarshal(encoded.Materialize(), &got))
			want := &logv1.ReadPrefixResponse{Position: "p", Logs: []*logv1.PrefixEntries{{Log: "a/1", LogId: 300, Entries: convert(entries)}, {}}}
			require.True(t, proto.Equal(want, &got), "want %v, got %v", want, &got)
			require.Equal(t, proto.Size(want), frame.Size())
		}
	})
}
