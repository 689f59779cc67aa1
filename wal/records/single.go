package records

import (
	"bytes"
	"errors"
	"hash/crc32"
	"math"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/wpd-io/wpd/wal/topics"
)

// Batch returns a record batch that has only this record, and no producer yet. If that has more than
// most bytes with the codec, it tries the strongest compressions, and returns the first result that fits
// or else the smallest. gzip comes first, because every consumer has it.
func (r Record) Batch(codec Codec, most int) ([]byte, error) {
	best, err := r.encode(codec)
	if err != nil || len(best) <= most {
		return best, err
	}
	plain, err := r.encode(None)
	if err != nil || len(plain) <= most {
		return plain, err
	}
	for _, codec := range []Codec{Gzip, Zstd} {
		b, err := compressBest(plain, codec)
		if err != nil || len(b) <= most {
			return b, err
		}
		if len(b) < len(best) {
			best = b
		}
	}
	return best, nil
}

func (r Record) encode(codec Codec) ([]byte, error) {
	w := batchWriter{codec: codec}
	if codec != None {
		w.coders = idleCoders.Get().(*coders)
		defer w.coders.release()
	}
	w.add(1, &record{key: r.Key, value: r.Value, time: r.Timestamp, timed: r.CreateTime, headers: r.Headers}, math.MaxInt)
	w.finish()
	return w.dst, w.err
}

// compressBest compresses a batch with Gzip or Zstd, at the highest level.
func compressBest(plain []byte, codec Codec) ([]byte, error) {
	b, raw := bytes.Clone(plain[:headerLen]), plain[headerLen:]
	if codec == Zstd {
		w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithEncoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		b = w.EncodeAll(raw, b)
	} else {
		out := bytes.NewBuffer(b)
		w, err := gzip.NewWriterLevel(out, gzip.BestCompression)
		if err != nil {
			return nil, err
		}
		_, err = w.Write(raw)
		if err = errors.Join(err, w.Close()); err != nil {
			return nil, err
		}
		b = out.Bytes()
	}
	b[offAttributes+1] |= byte(codec)
	be.PutUint32(b[offLength:], uint32(len(b)-offLeaderEpoch))
	setChecksum(b)
	return b, nil
}

// SetProducer changes the producer of a record batch.
func SetProducer(b []byte, p topics.Producer) {
	be.PutUint64(b[offProducer:], uint64(p.ID))
	be.PutUint16(b[offProducerEpoch:], uint16(p.Epoch))
	be.PutUint32(b[offSequence:], uint32(p.Sequence))
	setChecksum(b)
}

func setChecksum(b []byte) {
	be.PutUint32(b[offChecksum:], crc32.Checksum(b[offAttributes:], castagnoli))
}

// HasAppendTime reports whether the timestamp type of a record batch is LogAppendTime.
func HasAppendTime(b []byte) bool {
	return len(b) >= headerLen && b[offAttributes+1]&appendTimeBit != 0
}
