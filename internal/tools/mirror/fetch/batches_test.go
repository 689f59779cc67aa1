package fetch

import (
	"bytes"
	"context"
	"hash/crc32"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// memoryLog admits batches as an importing log does.
type memoryLog struct {
	next    fragment.LSN
	time    fragment.Micros
	batches []fragment.Batch
}

func (l *memoryLog) Next() fragment.LSN    { return l.next }
func (l *memoryLog) Time() fragment.Micros { return l.time }
func (l *memoryLog) Skip(to fragment.LSN)  { l.next = max(l.next, to) }

func (l *memoryLog) Append(_ context.Context, b fragment.Batch) error {
	b, err := b.ForImport(1, 1)
	if err != nil {
		return err
	}
	if b.From() != l.next || b.FirstTime() < l.time {
		return assert.AnError
	}
	l.batches = append(l.batches, b)
	l.next = b.To()
	l.time = b.Time()
	return nil
}

func (l *memoryLog) records(t *testing.T) (all []records.Record) {
	for _, b := range l.batches {
		entries, err := b.Entries()
		require.NoError(t, err)
		for e, ok := entries.Next(); ok; e, ok = entries.Next() {
			all = append(all, records.View(0, entries.LSN(), time.UnixMicro(int64(entries.Time())), e))
		}
	}
	return all
}

func (l *memoryLog) values(t *testing.T) map[int64]string {
	all := make(map[int64]string)
	for _, r := range l.records(t) {
		all[r.Offset] = string(r.Value)
	}
	return all
}

func importAnswer(t *testing.T, from int64, aborted []abortedTransaction, parts ...[]byte) (*memoryLog, error) {
	log := &memoryLog{next: LSN(from)}
	split, err := splitBatches(&kmsg.FetchResponseTopicPartition{RecordBatches: slices.Concat(parts...), AbortedTransactions: aborted}, from)
	c := NewConverter(kgo.DefaultDecompressor())
	for _, b := range split {
		if _, err = c.Import(t.Context(), log, b); err != nil {
			break
		}
	}
	return log, err
}

func batchAt(offset int64, attributes int16, producer int64, all ...recordtest.Record) []byte {
	b := recordtest.Batch(attributes&codecBits, all...)
	b.FirstOffset = offset
	b.Attributes = attributes
	b.ProducerID = producer
	return recordtest.Seal(b)
}

func TestAbortedRecordsAreSkipped(t *testing.T) {
	data := func(offset, producer int64, value string) []byte {
		return batchAt(offset, transactionalBit, producer, recordtest.Values(value)...)
	}
	marker := func(offset, producer int64) []byte {
		return batchAt(offset, transactionalBit|controlBit, producer, recordtest.Values("marker")...)
	}
	aborted := []abortedTransaction{{ProducerID: 1, FirstOffset: 17}, {ProducerID: 1, FirstOffset: 3}}
	cutOff := data(21, 2, "cut off")
	log, err := importAnswer(t, 10, aborted,
		data(10, 1, "aborted"), data(11, 2, "a"), batchAt(12, 0, 1, recordtest.Values("b")...), marker(13, 1), marker(14, 2),
		data(15, 1, "c"), marker(16, 1), data(17, 1, "aborted"), data(18, 2, "d"), data(19, 1, "aborted"), marker(20, 1), cutOff[:len(cutOff)-1])
	require.NoError(t, err)
	assert.Equal(t, map[int64]string{11: "a", 12: "b", 15: "c", 18: "d"}, log.values(t))
	assert.Equal(t, LSN(21), log.next)
}

func TestWholeBatchesKeepTheirBytes(t *testing.T) {
	for codec := range int16(5) {
		sent := batchAt(7, codec, 9, recordtest.Values("a", "b")...)
		log, err := importAnswer(t, 5, nil, sent)
		require.NoError(t, err)
		assert.Equal(t, map[int64]string{7: "a", 8: "b"}, log.values(t))
		assert.Equal(t, sent[headerLen:], log.batches[0].AppendKafka(nil)[headerLen:])

		sent[offAttributes+1] ^= controlBit
		_, err = importAnswer(t, 5, nil, sent)
		require.ErrorContains(t, err, "damaged")
	}
}

func TestCleanedBatchKeepsItsRecords(t *testing.T) {
	want := append(recordtest.Awkward(), recordtest.Record{Time: math.MaxInt64 / 2, Value: []byte("in the wrong unit")})
	b := recordtest.Batch(3, want...)
	b.FirstOffset = 100
	b.LastOffsetDelta += 5
	log, err := importAnswer(t, 101, nil, recordtest.Seal(b))
	require.NoError(t, err)
	assert.Equal(t, LSN(100+int64(len(want))+5), log.next)
	got := log.records(t)
	require.Len(t, got, len(want)-1)
	for i, r := range got {
		record := recordtest.Record{Offset: want[i+1].Offset, Time: r.Timestamp, Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, kmsg.Header(h))
		}
		assert.Equal(t, want[i+1], record)
		assert.EqualValues(t, 101+i, r.Offset)
	}
}

func TestBrokersTimestampsStay(t *testing.T) {
	now := time.Now().UnixMilli()
	times := []int64{now - 5000, now - 9000, now + 1000, now + 86_400_000}
	var parts [][]byte
	for i, millis := range times {
		b := recordtest.Batch(0, recordtest.Record{Time: 1})
		b.FirstOffset = int64(i)
		b.Attributes = appendTimeBit
		b.MaxTimestamp = millis
		parts = append(parts, recordtest.Seal(b))
	}
	log, err := importAnswer(t, 0, nil, parts...)
	require.NoError(t, err)
	var got []int64
	var createTime []bool
	for _, r := range log.records(t) {
		got = append(got, r.Timestamp)
		createTime = append(createTime, r.CreateTime)
	}
	assert.Equal(t, times, got)
	assert.Equal(t, []bool{false, true, false, true}, createTime)
}

func sealMessage(b []byte) []byte {
	be.PutUint32(b[offLength:], uint32(len(b)-prefixLen))
	be.PutUint32(b[prefixLen:], crc32.ChecksumIEEE(b[offMagic:]))
	return b
}

func TestOldMessages(t *testing.T) {
	v1 := func(offset int64, codec int8, value []byte) []byte {
		return sealMessage((&kmsg.MessageV1{Offset: offset, Magic: 1, Attributes: codec, Timestamp: 77, Value: value}).AppendTo(nil))
	}
	v0 := sealMessage((&kmsg.MessageV0{Offset: 3, Value: []byte("a")}).AppendTo(nil))
	wrapper := v1(8, 1, recordtest.Compress(1, slices.Concat(v1(0, 0, []byte("c")), v1(2, 0, []byte("d")))))
	log, err := importAnswer(t, 3, nil, v0, v1(5, 0, []byte("b")), wrapper, batchAt(9, 0, -1, recordtest.Values("e")...))
	require.NoError(t, err)
	assert.Equal(t, map[int64]string{3: "a", 5: "b", 6: "c", 8: "d", 9: "e"}, log.values(t))
	assert.EqualValues(t, noTimestamp, log.records(t)[0].Timestamp)
	assert.EqualValues(t, 77, log.records(t)[1].Timestamp)
}

func TestBatchesAboveTheLimit(t *testing.T) {
	half := recordtest.Record{Value: bytes.Repeat([]byte{1}, fragment.KafkaBytesMax/2)}
	log, err := importAnswer(t, 0, nil, batchAt(0, 0, -1, half, half))
	require.NoError(t, err)
	assert.Len(t, log.batches, 2)

	_, err = importAnswer(t, 0, nil, batchAt(0, 0, -1, recordtest.Record{Value: make([]byte, fragment.ImportBytesMax)}))
	assert.True(t, errs.Has[*fragment.LimitError](err), err)
}
