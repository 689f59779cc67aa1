package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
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

// stored is the codec of wpd that is closest in speed and ratio.
func (c Codec) stored() fragment.Codec {
	switch c {
	case Snappy, LZ4:
		return fragment.CodecS2
	case Gzip, Zstd:
		return fragment.CodecZstd
	}
	return fragment.CodecNone
}

// coders is the memory of one compression or decompression. Each part is made on first use.
type coders struct {
	raw        []byte
	gzipReader gzip.Reader
	gzipWriter *gzip.Writer
	lz4Reader  *lz4.Reader
	lz4Writer  *lz4.Writer
}

// The zstd coders are shared, and start no goroutines.
var (
	zstdReader = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true))
	})
	zstdWriter = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(4))
	})
)

var idleCoders = sync.Pool{New: func() any { return new(coders) }}

var errTooLarge = &api.LimitError{What: "bytes of a batch after decompression", Limit: BytesMax, Value: BytesMax + 1}

// decompress returns bytes that are valid until the next call.
func (c *coders) decompress(codec Codec, b []byte) (_ []byte, err error) {
	c.raw = c.raw[:0]
	switch codec {
	case Gzip:
		if err = c.gzipReader.Reset(bytes.NewReader(b)); err == nil {
			err = c.readAll(&c.gzipReader)
		}
	case Snappy:
		err = c.unsnappy(b)
	case LZ4:
		if c.lz4Reader == nil {
			c.lz4Reader = lz4.NewReader(nil)
		}
		c.lz4Reader.Reset(bytes.NewReader(b))
		err = c.readAll(c.lz4Reader)
	case Zstd:
		err = c.unzstd(b)
	default:
		return nil, fmt.Errorf("%w %d; want none, gzip, snappy, lz4 or zstd", ErrCodec, codec)
	}
	if err != nil && !errors.Is(err, errTooLarge) {
		err = fmt.Errorf("%w: decompress: %w", ErrInvalid, err)
	}
	return c.raw, err
}

func (c *coders) readAll(r io.Reader) error {
	for {
		if len(c.raw) == cap(c.raw) {
			c.raw = slices.Grow(c.raw, min(max(len(c.raw), 64<<10), BytesMax+1-len(c.raw)))
		}
		n, err := r.Read(c.raw[len(c.raw):cap(c.raw)])
		switch c.raw = c.raw[:len(c.raw)+n]; {
		case len(c.raw) > BytesMax:
			return errTooLarge
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}

// xerialMagic begins the framing of snappy-java. Two version numbers follow it.
var xerialMagic = []byte("\x82SNAPPY\x00")

func (c *coders) unsnappy(b []byte) error {
	if len(b) < 16 || !bytes.HasPrefix(b, xerialMagic) {
		return c.snappyBlock(b)
	}
	for b = b[16:]; len(b) > 0; {
		if len(b) < 4 || int64(be.Uint32(b)) > int64(len(b)-4) {
			return io.ErrUnexpectedEOF
		}
		end := 4 + int(be.Uint32(b))
		if err := c.snappyBlock(b[4:end]); err != nil {
			return err
		}
		b = b[end:]
	}
	return nil
}

func (c *coders) snappyBlock(b []byte) error {
	n, err := s2.DecodedLen(b)
	if err != nil {
		return err
	}
	at := len(c.raw)
	if n > BytesMax-at {
		return errTooLarge
	}
	c.raw = slices.Grow(c.raw, n)[:at+n]
	_, err = s2.Decode(c.raw[at:], b)
	return err
}

// unzstd decodes in one piece, because a stream would allocate the window that its header asks for.
func (c *coders) unzstd(b []byte) error {
	d, err := zstdReader()
	if err != nil {
		return err
	}
	if cap(c.raw) < BytesMax {
		c.raw = make([]byte, 0, BytesMax)
	}
	raw, err := d.DecodeAll(b, c.raw[:0:BytesMax])
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return errTooLarge
	}
	c.raw = append(c.raw, raw...) // it is there already, unless the decoder needed slack at the end
	return err
}

// compress appends the compressed form of c.raw to dst.
func (c *coders) compress(codec Codec, dst []byte) (_ []byte, err error) {
	var w io.WriteCloser
	out := bytes.NewBuffer(dst)
	switch codec {
	case Snappy:
		dst = slices.Grow(dst, s2.MaxEncodedLen(len(c.raw)))
		return dst[:len(dst)+len(s2.EncodeSnappy(dst[len(dst):cap(dst)], c.raw))], nil
	case Zstd:
		e, err := zstdWriter()
		if err != nil {
			return nil, err
		}
		return e.EncodeAll(c.raw, dst), nil
	case Gzip:
		if c.gzipWriter == nil {
			if c.gzipWriter, err = gzip.NewWriterLevel(nil, gzip.BestSpeed); err != nil {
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
		if err := c.lz4Writer.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)); err != nil {
			return nil, err
		}
		w = c.lz4Writer
	}
	_, err = w.Write(c.raw)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
