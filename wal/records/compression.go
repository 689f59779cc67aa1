package records

import (
	"bytes"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/topics"
)

// Compression is how a topic stores batches, whatever their producers chose.
type Compression struct {
	Codec Codec
	Level int // as in Kafka's setting for the codec
	// BytesMax is the topic's limit of a batch. A batch that would exceed it stays as it was sent: the limit
	// was checked on that form, and it keeps a small batch from being stored as a huge one.
	BytesMax int
}

// convertedBytesMax bounds the records of a compressed batch that gets another compression. The
// conversion holds three copies of them, for which a producer's share of memory has no more room.
const convertedBytesMax = BytesMax / 2

var codecsByName = map[string]Codec{"uncompressed": None, "gzip": Gzip, "snappy": Snappy, "lz4": LZ4, "zstd": Zstd}

// compressionOf returns nil if a topic keeps its producers' compression.
func compressionOf(c topics.Config) *Compression {
	name, level := c.Compression()
	if name == "" {
		return nil
	}
	return &Compression{Codec: codecsByName[name], Level: level, BytesMax: min(c.MessageBytesMax(), fragment.KafkaBytesMax)}
}

// NeedsCoder reports whether Decode would decompress or compress b.
func (o Options) NeedsCoder(b []byte) bool {
	return Compressed(b) || o.Compression != nil && o.Compression.Codec != None
}

// convert returns the records of a checked batch in this compression, or the zero Batch if they stay as
// they are. sent is the batch's record batch. c may be nil.
func (c *Compression) convert(b fragment.Batch, sent []byte, found fragment.KafkaFindings, o fragment.KafkaOptions) (none fragment.Batch, _ error) {
	have := Codec(b.KafkaCodec())
	switch {
	case c == nil, have == c.Codec && !found.Unusual:
		return none, nil
	case have != None && b.RawLen() > convertedBytesMax:
		return none, nil
	case c.Codec == None && headerLen+b.RawLen() > c.BytesMax:
		return none, nil
	case c.Codec != None && b.RawLen() > BytesMax && !o.Large:
		return none, errLarge
	}
	plain := sent
	if have != None || found.Unusual {
		var err error
		if plain, _, err = (Range{Batch: b, To: b.To()}).Append(nil, None, math.MaxInt); err != nil {
			return none, err
		}
		copy(plain[offProducer:offCount], sent[offProducer:])
	}
	encoded, err := c.encode(plain)
	if err != nil || len(encoded) > c.BytesMax {
		return none, err
	}
	builder := fragment.NewKafkaBuilder(len(encoded))
	copy(builder.Bytes(), encoded)
	o.Large = len(plain)-headerLen > BytesMax
	converted, _, err := builder.Finish(o)
	if errs.Has[*fragment.LimitError](err) { // the format bounds the records for each stored byte
		return none, nil
	}
	return converted, err
}

// encode returns an uncompressed record batch in this compression, with a right checksum.
func (c *Compression) encode(plain []byte) (b []byte, err error) {
	b = plain
	if c.Codec != None {
		coders := idleCoders.Get().(*coders)
		defer coders.release()
		if b, err = coders.compress(c.Codec, c.Level, bytes.Clone(plain[:headerLen]), plain[headerLen:]); err != nil {
			return nil, err
		}
		b[offAttributes+1] |= byte(c.Codec)
		be.PutUint32(b[offLength:], uint32(len(b)-offLeaderEpoch))
	}
	setChecksum(b)
	return b, nil
}
