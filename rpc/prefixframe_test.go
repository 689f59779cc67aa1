package rpc

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// pageOfEntries returns a page with every kind of notice, and two runs of so many entries.
func pageOfEntries(count int) api.PrefixPage {
	var entries []api.Match
	for i := range count {
		entries = append(entries, api.Match{Entry: fragment.Entry{Data: []byte("data")}, LSN: fragment.LSN(i + 1), Time: 1_790_000_000_000_000})
	}
	entries[0].Headers = []fragment.Header{{Key: "k", Value: []byte("v")}, {Key: "\xff"}}
	entries[1].Headers = []fragment.Header{{Key: "j", Value: []byte("w")}}
	return api.PrefixPage{
		Runs:     []api.PrefixRun{{Name: "a/1", Log: 1, Entries: entries}, {Name: "a/2", Log: 200, Entries: entries}},
		Position: "p", CaughtUp: true, MissedDeletions: []string{"a/3"}, MayHaveMissed: true, MayRepeat: []string{"a/1"},
		DeletedLogs: []api.DeletedLog{{Name: "a/4", Log: 4}}, Trimmed: []api.PrefixTrim{{Name: "a/5", Log: 5, From: 2, To: 9}},
	}
}

func encodePage(t testing.TB, page api.PrefixPage) []byte {
	frame, err := NewPrefixFrame(page, true)
	require.NoError(t, err)
	return frame.out
}

func decodePage(b []byte) (api.PrefixPage, error) {
	var frame PrefixFrame
	err := Codec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(b)}, &frame)
	return frame.Page, err
}

func TestPrefixFrameRoundTrip(t *testing.T) {
	want := pageOfEntries(3)
	encoded := encodePage(t, want)
	got, err := decodePage(encoded)
	require.NoError(t, err)

	// The page has its own memory, and a caller may append to any part of it.
	clear(encoded)
	for _, m := range got.Runs[0].Entries {
		_ = append(m.Data, make([]byte, 30)...)
		for _, h := range m.Headers {
			_ = append(h.Value, make([]byte, 30)...)
		}
	}
	require.Equal(t, want, got)
}

func TestFreedPrefixFrameLeavesNothingToTheNext(t *testing.T) {
	first, second := pageOfEntries(3), pageOfEntries(5)
	second.Runs[0].Entries[0] = api.Match{LSN: 1}
	var frame PrefixFrame
	require.NoError(t, Codec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encodePage(t, first))}, &frame))
	kept := frame.Page.Runs[0].Entries[0]
	frame.Free()
	frame.Free()

	got, err := decodePage(encodePage(t, second))
	require.NoError(t, err)
	other, err := decodePage(encodePage(t, first))
	require.NoError(t, err)
	require.Equal(t, second, got)
	require.Equal(t, first, other)
	require.Equal(t, first.Runs[0].Entries[0], kept)
}

func TestPrefixFrameKnowsAllFields(t *testing.T) {
	for m, want := range map[proto.Message]int{&logv1.PrefixEntries{}: 3, &logv1.Entry{}: 5, &logv1.Header{}: 3} {
		message := m.ProtoReflect().Descriptor()
		require.Equal(t, want, message.Fields().Len(), "add the new field of %s to PrefixFrame", message.Name())
	}
}

func TestPrefixFrameAllocatesNothingForAnEntry(t *testing.T) {
	page := pageOfEntries(1000)
	allocations := testing.AllocsPerRun(10, func() {
		_, err := decodePage(encodePage(t, page))
		require.NoError(t, err)
	})
	require.Less(t, allocations, 100.0)
}

// generatedPage decodes a response with the generated code.
func generatedPage(b []byte) (api.PrefixPage, error) {
	var m logv1.ReadPrefixResponse
	err := proto.Unmarshal(b, &m)
	page := prefixRestFrom(&m)
	for _, log := range m.GetLogs() {
		run := api.PrefixRun{Name: log.GetLog(), Log: fragment.LogID(log.GetLogId())}
		for _, e := range log.GetEntries() {
			match := api.Match{Entry: fragment.Entry{Data: e.GetData()}, LSN: fragment.LSN(e.GetLsn()), Time: fragment.Micros(e.GetTimeMicros())}
			for _, h := range e.GetHeaders() {
				match.Headers = append(match.Headers, fragment.Header{Key: h.GetKey() + string(h.GetBinaryKey()), Value: h.GetValue()})
			}
			run.Entries = append(run.Entries, match)
		}
		page.Runs = append(page.Runs, run)
	}
	return page, err
}

func FuzzPrefixFrameDecodesAsProtobuf(f *testing.F) {
	f.Add(encodePage(f, pageOfEntries(3)))
	// A later release may add fields of any type, at each level.
	unknown := protowire.AppendFixed64(protowire.AppendTag(nil, 100, protowire.Fixed64Type), 1)
	nested := unknown
	for _, field := range []protowire.Number{fieldEntryHeaders, fieldRunEntries, fieldPrefixRuns} {
		nested = append(appendBytes(nil, field, nested), unknown...)
	}
	f.Add(nested)
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := decodePage(b)
		want, wantErr := generatedPage(b)
		if wantErr != nil { // the frame need not refuse it too, because it takes a text that is not UTF-8
			return
		}
		require.NoError(t, err)
		require.Empty(t, cmp.Diff(want, got, cmpopts.EquateEmpty()))
	})
}

func TestPrefixFrameRefusesAFieldThatIsCutOff(t *testing.T) {
	nested := appendMessageHead(nil, fieldHeaderValue, 100)
	for _, field := range []protowire.Number{fieldEntryHeaders, fieldRunEntries, fieldPrefixRuns} {
		nested = appendBytes(nil, field, nested)
	}
	for _, b := range [][]byte{nested, nested[:len(nested)-1], {0x80}, {0}} {
		_, err := decodePage(b)
		require.Error(t, err, "%x", b)
	}
}
