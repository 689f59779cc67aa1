package records

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/wpd-io/wpd/internal/limits/memlimit"
)

// Codec is a compression, by Kafka's number.
type Codec uint8

// The codecs.
const (
	None Codec = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

// coders is the memory of one compression. Each part is made on first use.
type coders struct {
	raw        []byte
	gzipWriter *gzip.Writer
	gzipLevel  int
	lz4Writer  *lz4.Writer
}

// zstdWriters are shared, and start no goroutines. Each is made on first use. A stronger one needs far
// more memory for each batch in progress, 40 MiB at the highest level, and so takes fewer at a time.
var zstdWriters = map[zstd.EncoderLevel]*zstdWriter{
	zstd.SpeedFastest:           newZstdWriter(zstd.SpeedFastest, 4),
	zstd.SpeedDefault:           newZstdWriter(zstd.SpeedDefault, 4),
	zstd.SpeedBetterCompression: newZstdWriter(zstd.SpeedBetterCompression, 2),
	zstd.SpeedBestCompression:   newZstdWriter(zstd.SpeedBestCompression, 1),
}

// zstdWriterBytes is about what one of zstdWriters keeps from its first use on.
const zstdWriterBytes = 40 << 20

type zstdWriter struct {
	get  func() (*zstd.Encoder, error)
	used atomic.Bool
}

func newZstdWriter(level zstd.EncoderLevel, atOnce int) *zstdWriter {
	return &zstdWriter{get: sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(atOnce), zstd.WithWindowSize(4<<20))
	})}
}

// zstdEncoder returns the encoder of a level. If the node has no memory for another one, it returns the
// fastest, which reads need in any case.
func zstdEncoder(level zstd.EncoderLevel) (*zstd.Encoder, error) {
	w := zstdWriters[min(level, zstd.SpeedBestCompression)] // stronger ones take too much time and memory
	if !w.used.Load() && !memlimit.HasRoom(zstdWriterBytes) {
		w = zstdWriters[zstd.SpeedFastest]
	}
	w.used.Store(true)
	return w.get()
}

// lz4Fast is the level for which Kafka uses the fast compressor. All others, 1 to 17, search for longer matches.
const lz4Fast = 9

func lz4Level(level int) lz4.CompressionLevel {
	if level == lz4Fast {
		return lz4.Fast
	}
	return lz4.Level1 << ((level - 1) / 2)
}

// fastest returns the level that takes the least time.
func (c Codec) fastest() int {
	if c == LZ4 {
		return lz4Fast
	}
	return 1
}

var idleCoders = sync.Pool{New: func() any { return new(coders) }}

// release gives c back, without the memory of a large batch.
func (c *coders) release() {
	if cap(c.raw) > 2*BytesMax {
		c.raw = nil
	}
	idleCoders.Put(c)
}

// compress appends the compressed form of raw to dst. The level is as in Kafka's setting for the codec.
func (c *coders) compress(codec Codec, level int, dst, raw []byte) (_ []byte, err error) {
	var w io.WriteCloser
	out := bytes.NewBuffer(dst)
	switch codec {
	case Snappy:
		dst = slices.Grow(dst, s2.MaxEncodedLen(len(raw)))
		return dst[:len(dst)+len(s2.EncodeSnappy(dst[len(dst):cap(dst)], raw))], nil
	case Zstd:
		e, err := zstdEncoder(zstd.EncoderLevelFromZstd(cmp.Or(level, 3))) // 0 is zstd's default
		if err != nil {
			return nil, err
		}
		return e.EncodeAll(raw, dst), nil
	case Gzip:
		if c.gzipWriter == nil || c.gzipLevel != level {
			c.gzipLevel = level
			if c.gzipWriter, err = gzip.NewWriterLevel(nil, level); err != nil {
				return nil, err
			}
		}
		c.gzipWriter.Reset(out)
		w = c.gzipWriter
	default:
		if c.lz4Writer == nil {
			c.lz4Writer = lz4.NewWriter(nil)
		}
		c.lz4Writer.Reset(out)
		// Each block is compressed alone, so small ones can make a batch far larger than its producer's
		// linked blocks did. But a consumer allocates a whole block, so only large batches get large ones.
		block := lz4.Block64Kb
		if len(raw) > int(lz4.Block1Mb) {
			block = lz4.Block4Mb
		}
		if err := c.lz4Writer.Apply(lz4.BlockSizeOption(block), lz4.ChecksumOption(false), lz4.CompressionLevelOption(lz4Level(level))); err != nil {
			return nil, err
		}
		w = c.lz4Writer
	}
	_, err = w.Write(raw)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
