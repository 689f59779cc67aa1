package records

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const appendedAt = 1_800_000_000_000

func decode(b []byte, o Options) (Decoded, error) {
	sent := fragment.NewKafkaBuilder(len(b))
	copy(sent.Bytes(), b)
	return Decode(sent, o)
}

// fetch stamps batches from LSN 1 on, and reads them as a consumer does.
func fetch(t testing.TB, batches ...fragment.Batch) ([]recordtest.Record, []int16) {
	var data []byte
	next := fragment.LSN(1)
	for _, b := range batches {
		b.Stamp(fragment.Stamp{Log: 1, From: next, Time: appendedAt * 1000})
		if b.Codec() == fragment.CodecKafka {
			data, next = b.AppendKafka(data), b.To()
			continue
		}
		g := Range{Batch: b, From: b.From(), To: b.To()}
		var err error
		data, next, err = g.Append(data, g.Codec(), math.MaxInt)
		require.NoError(t, err)
		require.Equal(t, b.To(), next)
	}
	records, attributes, err := recordtest.Decode(data)
	require.NoError(t, err)
	return records, attributes
}

func TestEveryCodecKeepsEveryField(t *testing.T) {
	want := recordtest.Awkward()
	for i := len(want); i < 2500; i++ { // more than one batch of entries holds
		want = append(want, recordtest.Record{Offset: int64(i), Time: int64(3000 - i), Value: fmt.Append(nil, i)})
	}
	for codec := range int16(5) {
		sent := recordtest.Encode(codec, want...)
		d, err := decode(sent, Options{})
		require.NoError(t, err)
		got, attributes := fetch(t, d.Batch)
		require.Equal(t, want, got, "codec %d", codec)
		require.Equal(t, []int16{codec}, attributes)
		require.True(t, bytes.Equal(sent, d.Batch.AppendKafka(nil)), "codec %d", codec)

		old, err := asEntries(t, d.Batch)
		require.NoError(t, err)
		got, attributes = fetch(t, old...)
		require.Equal(t, want, got, "codec %d", codec)
		require.Equal(t, []int16{codec, codec, codec}, attributes)

		cut, _, err := Range{Batch: d.Batch, From: 2, To: 2000}.Append(nil, Codec(codec), math.MaxInt)
		require.NoError(t, err)
		got, _, err = recordtest.Decode(cut)
		require.NoError(t, err)
		require.Equal(t, want[1:1999], got, "codec %d", codec)
	}
}

// asEntries returns the records of a batch as releases stored them below feature level 5.
func asEntries(t testing.TB, b fragment.Batch) (all []fragment.Batch, _ error) {
	entries, err := b.Entries()
	require.NoError(t, err)
	meta := fragment.BatchMeta{Codec: fragment.CodecS2, KafkaCodec: b.KafkaCodec()}
	var builder fragment.BatchBuilder
	for e, ok := entries.Next(); ok; e, ok = entries.Next() {
		if !builder.Fits(e.Headers, e.Data) {
			all = append(all, builder.Finish(meta))
		}
		if err := builder.Add(e.Headers, e.Data); err != nil {
			return nil, err
		}
	}
	require.NoError(t, entries.Err())
	return append(all, builder.Finish(meta)), nil
}

func TestEntriesOfOtherClients(t *testing.T) {
	h := func(pairs ...string) (all []fragment.Header) {
		for ; len(pairs) > 0; pairs = pairs[2:] {
			all = append(all, fragment.Header{Key: pairs[0], Value: []byte(pairs[1])})
		}
		return all
	}
	var b fragment.BatchBuilder
	require.NoError(t, b.Add(nil, nil))
	require.NoError(t, b.Add(h("kafka.key", "k", "kafka.key", "again", "kafka.time", "noon", "kafka.other", "", "kafka.null", "value"), []byte("data")))
	require.NoError(t, b.Add(h("a", "", "kafka.null", "0,1"), nil))
	got, attributes := fetch(t, b.Finish(fragment.BatchMeta{Codec: fragment.CodecZstd}))
	require.Equal(t, []int16{appendTimeBit}, attributes, "uncompressed, since the consumer may lack zstd")
	require.Equal(t, []recordtest.Record{
		{Time: appendedAt, Value: []byte{}},
		{Offset: 1, Time: appendedAt, Key: []byte("k"), Value: []byte("data"), Headers: []kmsg.Header{
			{Key: "kafka.key", Value: []byte("again")}, {Key: "kafka.time", Value: []byte("noon")}, {Key: "kafka.other", Value: []byte{}}, {Key: "kafka.null", Value: []byte("value")},
		}},
		{Offset: 2, Time: appendedAt, Value: []byte{}, Headers: []kmsg.Header{{Key: "a", Value: []byte{}}, {Key: "kafka.null", Value: []byte("0,1")}}},
	}, got)
}

func TestBadBatches(t *testing.T) {
	changed := func(change func(*kmsg.RecordBatch)) []byte {
		b := recordtest.Batch(0, recordtest.Values("a", "b")...)
		change(b)
		return recordtest.Seal(b)
	}
	good := changed(func(*kmsg.RecordBatch) {})
	for name, c := range map[string]struct {
		batch []byte
		want  error
	}{
		"empty":          {nil, ErrInvalid},
		"two batches":    {bytes.Repeat(good, 2), ErrInvalid},
		"cut off":        {good[:len(good)-1], ErrInvalid},
		"a flipped bit":  {append(bytes.Clone(good[:len(good)-1]), 1), ErrChecksum},
		"old format":     {changed(func(b *kmsg.RecordBatch) { b.Magic = 1 }), ErrInvalid},
		"no records":     {changed(func(b *kmsg.RecordBatch) { b.NumRecords, b.LastOffsetDelta, b.Records = 0, -1, nil }), ErrInvalid},
		"count too high": {changed(func(b *kmsg.RecordBatch) { b.NumRecords, b.LastOffsetDelta = math.MaxInt32, math.MaxInt32-1 }), ErrInvalid},
		"count too low":  {changed(func(b *kmsg.RecordBatch) { b.NumRecords, b.LastOffsetDelta = 1, 0 }), ErrInvalid},
		"transactional":  {changed(func(b *kmsg.RecordBatch) { b.Attributes = 0x10 }), ErrInvalid},
		"no sequence":    {changed(func(b *kmsg.RecordBatch) { b.ProducerID, b.ProducerEpoch = 1, 0 }), ErrInvalid},
		"codec 5":        {changed(func(b *kmsg.RecordBatch) { b.Attributes = 5 }), ErrCodec},
		"not gzip":       {changed(func(b *kmsg.RecordBatch) { b.Attributes = 1 }), ErrInvalid},
	} {
		_, err := decode(c.batch, Options{})
		require.ErrorIs(t, err, c.want, name)
	}
	_, err := decode(good, Options{NeedKeys: true})
	require.ErrorContains(t, err, "no key")
}

func TestBombsAreRefused(t *testing.T) {
	zeros := make([]byte, 65<<20)
	for codec := int16(1); codec <= 4; codec++ {
		b := recordtest.Batch(0, recordtest.Values("a")...)
		b.Attributes, b.Records = codec, recordtest.Compress(codec, zeros)
		bomb := recordtest.Seal(b)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := decode(bomb, Options{})
		runtime.ReadMemStats(&after)
		require.ErrorAs(t, err, new(*api.LimitError), "codec %d", codec)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(6*BytesMax), "codec %d", codec)
		require.True(t, IsLarge(err))
		_, err = decode(bomb, Options{KafkaOptions: fragment.KafkaOptions{Large: true}})
		require.ErrorContains(t, err, "67108864", "codec %d", codec)
	}
}

// FuzzDecode mends the checksum, so that the fuzzer gets to the records.
func FuzzDecode(f *testing.F) {
	small := append(recordtest.Awkward()[:3], recordtest.Awkward()[4:]...)
	for codec := range int16(5) {
		f.Add(codec, int32(len(small)), recordtest.Batch(codec, small...).Records)
	}
	f.Fuzz(func(t *testing.T, attributes int16, count int32, records []byte) {
		b := &kmsg.RecordBatch{Magic: 2, Attributes: attributes, NumRecords: count, LastOffsetDelta: count - 1, ProducerID: -1, Records: records}
		d, err := decode(recordtest.Seal(b), Options{})
		if err != nil {
			_, _ = decode(records, Options{}) // only a panic counts
			return
		}
		first, _ := fetch(t, d.Batch)
		require.Len(t, first, int(count))
		old, err := asEntries(t, d.Batch)
		if err != nil {
			require.ErrorAs(t, err, new(*fragment.LimitError), "entries have lower limits")
			return
		}
		second, _ := fetch(t, old...)
		require.Equal(t, first, second)
	})
}
