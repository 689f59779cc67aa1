package records

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

// optionsWith takes a topic's settings as keys and values.
func optionsWith(t testing.TB, settings ...string) Options {
	v := make(topics.Values)
	for ; len(settings) > 0; settings = settings[2:] {
		require.NoError(t, v.Set(settings[0], settings[1]))
	}
	var c topics.Config
	v.Store(&c)
	return OptionsOf(c)
}

// clicks returns records that compress as JSON events do.
func clicks(n int) (all []recordtest.Record) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		value := fmt.Appendf(nil, `{"event":"page_view","user":"user-%d","page":"/products/%d","agent":"Mozilla/5.0 (X11; Linux x86_64)","millis":%d}`, r.IntN(1e5), r.IntN(500), r.IntN(1e4))
		all = append(all, recordtest.Record{Offset: int64(i), Time: int64(i), Value: value})
	}
	return all
}

func TestTopicsCompressionReplacesTheProducers(t *testing.T) {
	want := recordtest.Awkward()
	for name, codec := range codecsByName {
		for sent := range int16(5) {
			b := recordtest.Batch(sent, want...)
			b.ProducerID, b.ProducerEpoch, b.FirstSequence = 7, 2, 40
			b.Attributes |= transactionalBit
			o := optionsWith(t, topics.CompressionType, name)
			o.InTransaction = true
			d, err := decode(recordtest.Seal(b), o)
			require.NoError(t, err)
			require.Equal(t, []any{int64(7), int16(2), int32(40), true}, []any{d.Producer, d.ProducerEpoch, d.Sequence, d.Transactional})
			got, attributes := fetch(t, d.Batch)
			require.Equal(t, want, got, "%d as %s", sent, name)
			require.Equal(t, []int16{int16(codec)}, attributes, "%d as %s", sent, name)
		}
	}
	for sent := range int16(2) {
		d, err := decode(recordtest.Encode(sent, clicks(2)...), optionsWith(t, topics.CompressionType, "lz4", topics.TimestampType, topics.LogAppendTime))
		require.NoError(t, err)
		got, attributes := fetch(t, d.Batch)
		require.Equal(t, []int16{int16(LZ4) | appendTimeBit}, attributes)
		require.EqualValues(t, appendedAt, got[1].Time)
	}
}

func TestCompressionLevels(t *testing.T) {
	want := clicks(300)
	sent := recordtest.Encode(0, want...)
	for name, levels := range map[string][2]string{"gzip": {"1", "9"}, "lz4": {"9", "17"}, "zstd": {"-5", "22"}} {
		var sizes []int
		for _, level := range levels {
			d, err := decode(sent, optionsWith(t, topics.CompressionType, name, "compression."+name+".level", level))
			require.NoError(t, err)
			got, _ := fetch(t, d.Batch)
			require.Equal(t, want, got)
			sizes = append(sizes, d.Batch.Len())
		}
		require.Less(t, sizes[0], len(sent)/2, name)
		require.Less(t, sizes[1], sizes[0], name)
	}
}

func TestDefaultLevelOfLZ4IsTheFastCompressor(t *testing.T) {
	sent := recordtest.Encode(0, clicks(300)...)
	stored := func(settings ...string) int {
		d, err := decode(sent, optionsWith(t, append(settings, topics.CompressionType, "lz4")...))
		require.NoError(t, err)
		return d.Batch.Len()
	}
	require.Equal(t, stored(), stored("compression.lz4.level", "9"))
	for _, level := range []string{"1", "8", "10", "17"} {
		require.Less(t, stored("compression.lz4.level", level), stored(), "level %s", level)
	}
}

func TestBatchThatCannotBeConvertedStaysAsSent(t *testing.T) {
	noise := make([]byte, 1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	atLimit := recordtest.Encode(0, recordtest.Record{Value: noise})
	zeros := func(n int) []byte { return recordtest.Encode(int16(Snappy), recordtest.Record{Value: make([]byte, n)}) }
	for why, x := range map[string]struct {
		sent []byte
		o    Options
	}{
		"it would grow past the limit": {atLimit, optionsWith(t, topics.CompressionType, "gzip", topics.MessageBytes, fmt.Sprint(len(atLimit)))},
		"it hides more than the limit": {zeros(2 << 20), optionsWith(t, topics.CompressionType, "uncompressed")},
		"it hides too much to convert": {zeros(convertedBytesMax), optionsWith(t, topics.CompressionType, "zstd")},
	} {
		d, err := decode(x.sent, x.o)
		require.NoError(t, err, why)
		require.Equal(t, x.sent[offAttributes:], d.Batch.AppendKafka(nil)[offAttributes:], why)
	}
}

func TestCompressingALargeBatchNeedsTheTurn(t *testing.T) {
	value := make([]byte, BytesMax)
	sent := recordtest.Encode(0, recordtest.Record{Value: value})
	o := optionsWith(t, topics.CompressionType, "snappy", topics.MessageBytes, "16000000")
	_, err := decode(sent, o)
	require.True(t, IsLarge(err))
	o.Large = true
	d, err := decode(sent, o)
	require.NoError(t, err)
	require.Less(t, d.Batch.Len(), len(sent)/10)
	got, _ := fetch(t, d.Batch)
	require.True(t, bytes.Equal(value, got[0].Value))
}

// BenchmarkCompressionType admits uncompressed batches of about 16 KiB, as a default Java producer sends them.
func BenchmarkCompressionType(b *testing.B) {
	sent := recordtest.Encode(0, clicks(125)...)
	for _, name := range []string{"producer", "snappy", "lz4", "gzip", "zstd"} {
		b.Run(name, func(b *testing.B) {
			o := optionsWith(b, topics.CompressionType, name)
			b.SetBytes(int64(len(sent)))
			for b.Loop() {
				d, err := decode(sent, o)
				require.NoError(b, err)
				b.ReportMetric(float64(d.Batch.Len()), "stored-B")
			}
		})
	}
}

func TestStrongCompressorMustFitTheMemoryLimit(t *testing.T) {
	const level = zstd.SpeedBetterCompression
	shared := zstdWriters[level]
	defer func() { zstdWriters[level] = shared }()
	zstdWriters[level] = newZstdWriter(level, 1)
	inUse := int64(300 << 20)
	memlimit.Set(&memlimit.Limit{Total: 512 << 20, InUseMax: 324 << 20, InUse: func() int64 { return inUse }})
	defer memlimit.Set(nil)
	encoder := func(level zstd.EncoderLevel) *zstd.Encoder {
		e, err := zstdEncoder(level)
		require.NoError(t, err)
		return e
	}
	require.Same(t, encoder(zstd.SpeedFastest), encoder(level))
	inUse = 0
	strong := encoder(level)
	require.NotSame(t, encoder(zstd.SpeedFastest), strong)
	inUse = 400 << 20
	require.Same(t, strong, encoder(level), "its memory is already counted")
}
