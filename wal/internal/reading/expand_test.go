package reading

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/entries/records/recordtest"
	"github.com/wpd-io/wpd/wal/api"
)

// oneChunk is a stream of log 1.
type oneChunk struct{ api.Chunk }

func (s *oneChunk) Position() fragment.LSN { return s.From }
func (s *oneChunk) Close() error           { return nil }

func (s *oneChunk) Next(context.Context) (api.Chunk, error) {
	c := s.Chunk
	if s.From = s.To; c.From == c.To {
		return api.Chunk{}, io.EOF
	}
	return c, nil
}

func storedRecords(t testing.TB, from fragment.LSN, codec int16, records ...recordtest.Record) fragment.Batch {
	sent := recordtest.Encode(codec, records...)
	k := fragment.NewKafkaBuilder(len(sent))
	copy(k.Bytes(), sent)
	b, _, err := k.Finish(fragment.KafkaOptions{})
	require.NoError(t, err)
	b.Stamp(fragment.Stamp{Log: 1, Attachment: 2, Epoch: 3, From: from, Time: 4})
	return b
}

func entriesOf(t testing.TB, batches ...fragment.Batch) (all []fragment.Entry) {
	for _, b := range batches {
		entries, err := b.Entries()
		require.NoError(t, err)
		for e, ok := entries.Next(); ok; e, ok = entries.Next() {
			all = append(all, e)
		}
		require.NoError(t, entries.Err())
	}
	return all
}

// expand reads [from, to) of the batches as a released client does, up to the first error.
func expand(t testing.TB, from, to fragment.LSN, stored ...fragment.Batch) (all []fragment.Batch, _ error) {
	stored = slices.DeleteFunc(slices.Clone(stored), func(b fragment.Batch) bool { return b.To() <= from || b.From() >= to })
	st := inKnownCodecs(&oneChunk{api.Chunk{Batches: stored, From: from, To: to}}, 1, api.ReadRequest{})
	defer st.Close()
	for next := from; ; {
		require.Equal(t, next, st.Position())
		c, err := st.Next(context.Background())
		if err != nil {
			return all, err
		}
		require.Equal(t, next, c.From)
		for _, b := range c.Batches {
			_, _, err := fragment.ReadBatch(b.Bytes(), 1)
			require.NoError(t, err)
			require.False(t, isKafka(b))
			require.True(t, b.From() <= next && next < min(b.To(), to))
			all, next = append(all, b), min(b.To(), to)
		}
		require.Equal(t, next, c.To)
	}
}

// FuzzExpand: a read gets the entries of the stored batches, in the same ordinary batches wherever it begins.
func FuzzExpand(f *testing.F) {
	f.Add(uint8(3), uint16(2500), uint16(3), uint16(0), uint16(1500), uint16(4000))
	f.Add(uint8(0), uint16(40), uint16(30_000), uint16(16_350), uint16(38), uint16(5))
	f.Add(uint8(2), uint16(200), uint16(0), uint16(16_300), uint16(199), uint16(0))
	f.Fuzz(func(t *testing.T, codec uint8, count, valueBytes, keyBytes, start, length uint16) {
		records := make([]recordtest.Record, 1+int(count)%min(3000, 4<<20/(1+int(valueBytes)+int(keyBytes)+100)))
		for i := range records {
			records[i] = recordtest.Record{Time: int64(i), Key: make([]byte, int(keyBytes)+i%100), Value: bytes.Repeat([]byte{byte(i)}, int(valueBytes))}
		}
		first := storedRecords(t, 1, int16(codec%5), records...)
		var builder fragment.BatchBuilder
		require.NoError(t, builder.Add(nil, []byte("ordinary")))
		between := builder.Finish(fragment.BatchMeta{})
		between.Stamp(fragment.Stamp{Log: 1, From: first.To()})
		stored := []fragment.Batch{first, between, storedRecords(t, between.To(), 0, recordtest.Awkward()...)}
		end := stored[2].To()

		whole, err := expand(t, 1, end, stored...)
		require.Equal(t, io.EOF, err)
		got := entriesOf(t, whole...)
		for i, want := range entriesOf(t, stored...) {
			if headerBytes(want.Headers...) > fragment.HeaderBytesMax {
				require.Equal(t, omittedHeader, got[i].Headers[len(got[i].Headers)-1].Key)
				want.Headers = got[i].Headers
			}
			require.Equal(t, want, got[i])
		}

		from := 1 + fragment.LSN(start)%(end-1)
		to := min(from+1+fragment.LSN(length), end)
		part, err := expand(t, from, to, stored...)
		require.Equal(t, io.EOF, err)
		require.True(t, slices.EqualFunc(part, slices.DeleteFunc(whole, func(b fragment.Batch) bool { return b.To() <= from || b.From() >= to }),
			func(a, b fragment.Batch) bool { return bytes.Equal(a.Bytes(), b.Bytes()) }))
	})
}

func TestExpansionTellsWhatItCannotGive(t *testing.T) {
	many := slices.Repeat([]kmsg.Header{{Key: strings.Repeat("\xff", 200), Value: []byte("x")}}, 1000)
	stored := storedRecords(t, 1, 0,
		recordtest.Record{Value: []byte("dead"), Headers: []kmsg.Header{{Key: "stack", Value: make([]byte, 24_000)}, {Key: "cause", Value: []byte("x")}}},
		recordtest.Record{Headers: many},
		recordtest.Record{Value: make([]byte, fragment.EntryBytesMax+1)},
		recordtest.Record{Value: []byte("last")})
	got, err := expand(t, 1, 5, stored)
	require.ErrorAs(t, err, new(*api.LimitError))
	require.ErrorContains(t, err, "record at LSN 3")
	entries := entriesOf(t, got...)
	require.Len(t, entries, 2)
	require.Equal(t, fragment.Entry{Data: []byte("dead"), Headers: []fragment.Header{
		{Key: "kafka.time", Value: []byte("0")}, {Key: "cause", Value: []byte("x")}, {Key: "kafka.omitted", Value: []byte(`"stack" (24000 bytes)`)},
	}}, entries[0])
	require.Regexp(t, `\(1 bytes\), \d+ more$`, string(entries[1].Headers[len(entries[1].Headers)-1].Value))

	got, err = expand(t, 4, 5, stored)
	require.Equal(t, io.EOF, err)
	require.Equal(t, "last", string(entriesOf(t, got...)[0].Data))
}

func TestExpansionReportsDamage(t *testing.T) {
	damaged, next := storedRecords(t, 1, 0, recordtest.Values("a", "b")...), storedRecords(t, 3, 0, recordtest.Values("c")...)
	damaged.Bytes()[damaged.Len()-2] ^= 1
	st := inKnownCodecs(&oneChunk{api.Chunk{Batches: []fragment.Batch{damaged, next}, From: 2, To: 4}}, 1, api.ReadRequest{})
	_, err := st.Next(t.Context())
	var loss *api.DataLossError
	require.ErrorAs(t, err, &loss)
	require.Equal(t, [3]fragment.LSN{2, 3, 3}, [3]fragment.LSN{loss.From, loss.To, st.Position()})
	c, err := st.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, "c", string(entriesOf(t, c.Batches...)[0].Data))
}
