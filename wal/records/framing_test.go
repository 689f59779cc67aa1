package records

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// Each framing is taken. One that every consumer reads is kept, and the others are replaced.
func TestFramings(t *testing.T) {
	want := recordtest.Awkward()
	raw := recordtest.Batch(0, want...).Records
	head, tail := raw[:100], raw[100:]
	le := binary.LittleEndian

	lz4Frame := func(raw []byte, options ...lz4.Option) []byte {
		var out bytes.Buffer
		w := lz4.NewWriter(&out)
		require.NoError(t, w.Apply(append(options, lz4.BlockSizeOption(lz4.Block64Kb))...))
		_, err := w.Write(raw)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		return out.Bytes()
	}
	// The headers are those of the reference encoder: without checksums, and with linked blocks in the second.
	independent, linked := []byte("\x04\x22\x4d\x18\x60\x40\x82"), []byte("\x04\x22\x4d\x18\x40\x40\xc0")
	storedBlocks := func(header []byte) []byte {
		out := slices.Clone(header)
		for part := range slices.Chunk(raw, 60_000) {
			out = append(le.AppendUint32(out, 1<<31|uint32(len(part))), part...)
		}
		return le.AppendUint32(out, 0)
	}
	xerial := func(version string, parts ...[]byte) []byte {
		out := []byte("\x82SNAPPY\x00" + version + version)
		for _, part := range parts {
			block := recordtest.Compress(2, part)
			out = append(be.AppendUint32(out, uint32(len(block))), block...)
		}
		return out
	}
	const one = "\x00\x00\x00\x01"
	zstdFrame := func(options ...zstd.EOption) []byte {
		w, err := zstd.NewWriter(nil, append(options, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))...)
		require.NoError(t, err)
		return w.EncodeAll(raw, nil)
	}
	zstdWindow := func(log byte) []byte { // one stored block, and no content size, as from a stream
		return append(le.AppendUint32([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, (log - 10) << 3}, uint32(len(raw))<<3|1)[:9], raw...)
	}
	var named bytes.Buffer
	w := gzip.NewWriter(&named)
	w.Name, w.Comment, w.Extra = "name", "comment", []byte("ab\x00\x00")
	_, err := w.Write(raw)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	skippable := []byte("\x50\x2a\x4d\x18\x03\x00\x00\x00abc")
	twice := func(codec Codec) []byte {
		return append(recordtest.Compress(int16(codec), head), recordtest.Compress(int16(codec), tail)...)
	}

	for name, c := range map[string]struct {
		codec Codec
		body  []byte
		kept  bool
	}{
		"gzip with a name":       {Gzip, named.Bytes(), true},
		"gzip in two members":    {Gzip, twice(Gzip), false},
		"snappy-java":            {Snappy, xerial(one, head, tail), true},
		"snappy-java twice":      {Snappy, append(xerial(one, head), xerial(one, tail)...), false},
		"snappy, other versions": {Snappy, xerial("\x01\x00\x00\x00", raw), false},
		//lint:ignore SA1019 the case needs a block that only S2 writes
		"S2":                       {Snappy, s2.Encode(nil, raw), false},
		"lz4 with block checksums": {LZ4, lz4Frame(raw, lz4.BlockChecksumOption(true), lz4.ChecksumOption(false)), true},
		"lz4 with all fields":      {LZ4, lz4Frame(raw, lz4.BlockChecksumOption(true), lz4.ChecksumOption(true), lz4.SizeOption(uint64(len(raw)))), true},
		"lz4 with stored blocks":   {LZ4, storedBlocks(independent), true},
		"lz4 with linked blocks":   {LZ4, storedBlocks(linked), false},
		"lz4 in two frames":        {LZ4, twice(LZ4), false},
		"lz4 after a skipped one":  {LZ4, append(slices.Clone(skippable), lz4Frame(raw)...), false},
		"legacy lz4":               {LZ4, lz4Frame(raw, lz4.LegacyOption(true)), false},
		"zstd with a checksum":     {Zstd, zstdFrame(zstd.WithEncoderCRC(true), zstd.WithSingleSegment(false)), true},
		"zstd in one segment":      {Zstd, zstdFrame(zstd.WithEncoderCRC(false), zstd.WithSingleSegment(true)), true},
		"zstd of level 22":         {Zstd, zstdWindow(27), true},
		"zstd with a huge window":  {Zstd, zstdWindow(28), false},
		"zstd in two frames":       {Zstd, twice(Zstd), false},
		"zstd and a skipped frame": {Zstd, append(zstdFrame(), skippable...), false},
	} {
		b := recordtest.Batch(0, want...)
		b.Attributes, b.Records = int16(c.codec), c.body
		sent := recordtest.Seal(b)
		d, err := decode(sent, Options{})
		require.NoError(t, err, name)
		got, attributes := fetch(t, d.Batch)
		require.Equal(t, want, got, name)
		require.Equal(t, []int16{int16(c.codec)}, attributes, name)
		require.Equal(t, c.kept, bytes.Equal(sent, d.Batch.AppendKafka(nil)), name)
	}

	damaged := lz4Frame(raw, lz4.BlockChecksumOption(true), lz4.ChecksumOption(false))
	damaged[len(damaged)-5] ^= 1
	b := recordtest.Batch(0, want...)
	b.Attributes, b.Records = int16(LZ4), damaged
	_, err = decode(recordtest.Seal(b), Options{})
	require.ErrorContains(t, err, "block checksum")
}

// Some clients number every record 0, and a consumer would take those for repeats.
func TestWrongOffsetsAreCorrected(t *testing.T) {
	one := recordtest.Batch(0, recordtest.Values("a")...).Records
	padded := append([]byte{one[0] | 0x80, 0}, one[1:]...)
	for count, records := range map[int32][]byte{1: padded, 2: bytes.Repeat(one, 2)} {
		b := recordtest.Batch(0, recordtest.Values("a", "a")[:count]...)
		want := recordtest.Seal(b)
		b.Records = records
		d, err := decode(recordtest.Seal(b), Options{})
		require.NoError(t, err)
		fetch(t, d.Batch)
		require.Equal(t, want, d.Batch.AppendKafka(nil))
	}
}

// Java's producers do not state the size of a zstd frame, and some consumers need that of a large one.
func TestLargeZstdFrameGetsItsSize(t *testing.T) {
	for n, sized := range map[int]bool{1<<20 - 100: false, 1 << 20: true} {
		want := recordtest.Values(strings.Repeat("a", n))
		b := recordtest.Batch(0, want...)
		raw := b.Records
		var frame bytes.Buffer
		w, err := zstd.NewWriter(&frame, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
		require.NoError(t, err)
		_, err = w.Write(raw)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		b.Attributes, b.Records = int16(Zstd), frame.Bytes()
		var sent, stored zstd.Header
		require.NoError(t, sent.Decode(b.Records))
		require.False(t, sent.HasFCS)

		d, err := decode(recordtest.Seal(b), Options{})
		require.NoError(t, err)
		got, _ := fetch(t, d.Batch)
		require.Equal(t, want, got)
		fetched := d.Batch.AppendKafka(nil)[headerLen:]
		require.NoError(t, stored.Decode(fetched))
		require.Equal(t, sized, stored.HasFCS)
		if sized {
			require.EqualValues(t, len(raw), stored.FrameContentSize)
		}
		require.Equal(t, b.Records[sent.HeaderSize:], fetched[stored.HeaderSize:], "the blocks are the producer's")
	}
}

// A batch that is encoded again must not outgrow the limit because each small block repeats the one before.
func TestLargeLZ4BatchStaysSmall(t *testing.T) {
	noise := make([]byte, 30_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	want := recordtest.Values(strings.Repeat(string(noise), 50))
	b := recordtest.Batch(0, want...)
	b.Attributes, b.Records = int16(LZ4), append(recordtest.Compress(int16(LZ4), b.Records[:1]), recordtest.Compress(int16(LZ4), b.Records[1:])...)
	d, err := decode(recordtest.Seal(b), Options{})
	require.NoError(t, err)
	got, _ := fetch(t, d.Batch)
	require.Equal(t, want, got)
	require.Less(t, d.Batch.Len(), 5*len(noise))
}
