package fragment

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func finishKafka(sent []byte, o KafkaOptions) (Batch, KafkaFindings, error) {
	k := NewKafkaBuilder(len(sent))
	copy(k.Bytes(), sent)
	return k.Finish(o)
}

// smallRecords are awkward, but short.
func smallRecords() []recordtest.Record { return slices.Delete(recordtest.Awkward(), 3, 4) }

// goldenRecords has a batch of each compression, one with the append time, and an ordinary one between them.
func goldenRecords(t testing.TB) Frozen {
	var b Builder
	next := LSN(1)
	add := func(batch Batch, _ KafkaFindings, err error) {
		require.NoError(t, err)
		batch.Stamp(Stamp{Log: 1, Attachment: 11, Epoch: 0x2a, From: next, Time: 1_790_000_000_000_000})
		b.Add(1, batch, 0)
		next = batch.To()
	}
	for codec := range int16(5) {
		add(finishKafka(recordtest.Encode(codec, smallRecords()...), KafkaOptions{}))
	}
	add(makeBatch(t, BatchMeta{Producer: 5, ProducerEpoch: 1, FirstSeq: 1}, item{data: []byte("ordinary")}), KafkaFindings{}, nil)
	add(finishKafka(recordtest.Encode(0, smallRecords()[:2]...), KafkaOptions{AppendTime: true}))
	return freeze(&b, goldenHead(KindFragment, 3), &Directory{})
}

// A compressor may change its mind, so only the uncompressed batches must encode to the file's bytes.
func TestGoldenRecords(t *testing.T) {
	const path = "testdata/records"
	want := goldenRecords(t)
	if *update {
		require.NoError(t, os.WriteFile(path+".hex", hexLines(object(want.Object)), 0o644))
		require.NoError(t, os.WriteFile(path+".txt", dump(t, want), 0o644))
	}
	got, err := Decode(readHex(t, path+".hex"))
	require.NoError(t, err)
	text, err := os.ReadFile(path + ".txt")
	require.NoError(t, err)
	require.Equal(t, string(text), string(dump(t, got)))
	require.Len(t, got.Batches[0], len(want.Batches[0]))
	for i, b := range got.Batches[0] {
		if requireItems(t, walk(t, want.Batches[0][i]), walk(t, b)); b.KafkaCodec() == kafkaNone {
			require.Equal(t, want.Batches[0][i].Bytes(), b.Bytes())
		}
	}
}

func TestRecordTimeNeedsNoKey(t *testing.T) {
	e, err := NewEncrypter(1, testKeyID, 0, testKey)
	require.NoError(t, err)
	var got []string
	for _, b := range goldenRecords(t).Batches[0][4:] {
		encrypted, err := e.Encrypt(b)
		require.NoError(t, err)
		encrypted, _, err = ReadBatch(encrypted.Bytes(), 1)
		require.NoError(t, err)
		got = append(got, fmt.Sprint(encrypted.RecordTimeMax()))
		plain, err := new(Decrypter).Decrypt(nil, encrypted, 1, testKey)
		require.NoError(t, err)
		require.Equal(t, b.Bytes(), plain.Bytes())
	}
	require.Equal(t, []string{"1700000000000 true", "0 false", "1790000000000 true"}, got)
}

func TestBrokerFieldsAreSet(t *testing.T) {
	sent := recordtest.Batch(0, recordtest.Record{Time: -7}, recordtest.Record{Time: -3}, recordtest.Record{Time: -5})
	sent.FirstOffset, sent.PartitionLeaderEpoch, sent.MaxTimestamp, sent.Attributes = 99, 4, 12345, 0x48
	for _, appendTime := range []bool{false, true} {
		b, _, err := finishKafka(recordtest.Seal(sent), KafkaOptions{AppendTime: appendTime})
		require.NoError(t, err)
		b.Stamp(Stamp{Log: 1, From: 11, Time: 8_000_999})
		want := *sent
		if want.FirstOffset, want.PartitionLeaderEpoch, want.MaxTimestamp, want.Attributes = 10, -1, -3, 0; appendTime {
			want.MaxTimestamp, want.Attributes = 8000, 8
		}
		require.Equal(t, recordtest.Seal(&want), b.AppendKafka(nil))
		require.Len(t, b.AppendKafka(nil), b.KafkaLen())
	}
}

func TestKafkaBatchIsNoClientsBatch(t *testing.T) {
	b, _, err := finishKafka(recordtest.Encode(0, recordtest.Values("a")...), KafkaOptions{})
	require.NoError(t, err)
	_, err = new(Intake).Open(b.Bytes(), Limits{})
	require.ErrorContains(t, err, "only a node stores")
}

// No flipped bit goes unnoticed, or makes a batch look like one of a newer format.
func TestEveryFlipOfAKafkaBatch(t *testing.T) {
	b := slices.Clone(goldenRecords(t).Batches[0][3].Bytes())
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		_, _, err := ReadBatch(b, 1)
		require.ErrorIs(t, err, ErrCorrupt, "bit %d", bit)
		b[bit/8] ^= 1 << (bit % 8)
	}
}

// Compressed records can outnumber the bytes of an object.
func TestSliceOfManyRecords(t *testing.T) {
	var builder Builder
	for i := range LSN(3) {
		b, _, err := finishKafka(recordtest.Encode(0, recordtest.Record{Value: make([]byte, 100_000)}), KafkaOptions{})
		require.NoError(t, err)
		le.PutUint32(b.b[offBatchCount:], 6_000_000)
		le.PutUint32(b.b[offBatchRawLength:], KafkaRawBytesMax)
		le.PutUint32(b.b[offBatchPayloadSum:], payloadSum(b.b, batchHeaderLen))
		b.Stamp(Stamp{Log: 1, Attachment: 1, Epoch: 0x2a, From: 1 + i*6_000_000})
		builder.Add(1, b, 0)
	}
	f, err := Decode(object(freeze(&builder, goldenHead(KindFragment, 3), &Directory{}).Object))
	require.NoError(t, err)
	require.EqualValues(t, 18_000_000, f.Directory.Slices[0].Count)
}

// FuzzKafkaBatch: what Finish accepts has as many entries as it says, and what it calls usual
// is read the same by another decoder. What it refuses does not make Entries panic.
func FuzzKafkaBatch(f *testing.F) {
	for codec := range int16(5) {
		f.Add(uint8(codec), int32(len(smallRecords())), recordtest.Batch(codec, smallRecords()...).Records, uint16(100))
	}
	f.Fuzz(func(t *testing.T, codec uint8, count int32, records []byte, rawLen uint16) {
		sent := recordtest.Seal(&kmsg.RecordBatch{Magic: 2, Attributes: int16(codec), NumRecords: count, LastOffsetDelta: count - 1, Records: records})
		b, found, err := finishKafka(sent, KafkaOptions{})
		if err != nil {
			require.True(t, errors.Is(err, ErrCorrupt) || errors.As(err, new(*LimitError)), err)
			forged := append(make([]byte, batchHeaderLen), sent...)
			forged[offBatchCodec], forged[offBatchOptional], forged[offBatchHeaderLen] = byte(CodecKafka), codec, batchHeaderLen
			le.PutUint32(forged[offBatchCount:], uint32(count))
			le.PutUint32(forged[offBatchRawLength:], uint32(rawLen))
			entries, err := Batch{forged}.Entries()
			for ok := err == nil; ok; _, ok = entries.Next() {
			}
			return
		}
		b.Stamp(Stamp{Log: 1, From: 1})
		_, _, err = ReadBatch(b.Bytes(), 1)
		require.NoError(t, err)
		items := walk(t, b)
		require.Len(t, items, int(count))
		if found.Unusual {
			return
		}
		want, _, err := recordtest.Decode(b.AppendKafka(nil))
		require.NoError(t, err)
		timeMax := int64(math.MinInt64)
		for i, r := range want {
			require.True(t, r.Offset == int64(i) && bytes.Equal(r.Value, items[i].data), "record %d", i)
			timeMax = max(timeMax, r.Time)
		}
		stored, _ := b.RecordTimeMax()
		require.Equal(t, timeMax, stored)
	})
}

func TestRecordsDoNotShareTheirTime(t *testing.T) {
	const records = 200
	b, _, err := finishKafka(recordtest.Encode(0, slices.Repeat([]recordtest.Record{{Time: 1234, Value: []byte("v")}}, records)...), KafkaOptions{})
	require.NoError(t, err)
	entries, err := b.Entries()
	require.NoError(t, err)
	var kept [][]byte
	for e, ok := entries.Next(); ok; e, ok = entries.Next() {
		require.Equal(t, []Header{{kafkaTimeHeader, []byte("1234")}}, e.Headers)
		text := e.Headers[0].Value
		text[0] = byte(len(kept))
		kept = append(kept, append(text, '!'))
	}
	require.Len(t, kept, records)
	for i, text := range kept {
		require.Equal(t, []byte{byte(i), '2', '3', '4', '!'}, text)
	}
}
