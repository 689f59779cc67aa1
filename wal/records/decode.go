package records

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Options say how the batches of a topic are stored.
type Options struct {
	fragment.KafkaOptions
	NeedKeys bool
	// InTransaction says that the request has a transactional id.
	InTransaction bool
	// Timestamps does not apply with AppendTime.
	Timestamps *Window
	// Compression is nil if the producer's stays.
	Compression *Compression
}

// Decoded is a record batch as it is stored.
type Decoded struct {
	Batch         fragment.Batch
	Producer      int64
	ProducerEpoch int16
	Sequence      int32
	Transactional bool
}

// KeylessError has the numbers of the first records that lack a needed key. It is ErrInvalid.
type KeylessError []int32

// blamedMax bounds the records that an error lists.
const blamedMax = 100

func (e KeylessError) Error() string {
	return fmt.Sprintf("%v: record %d has no key, and the topic's cleanup.policy is compact", ErrInvalid, e[0])
}

func (KeylessError) Unwrap() error { return ErrInvalid }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Compressed reports whether Decode would have to decompress b.
func Compressed(b []byte) bool { return len(b) >= headerLen && b[offAttributes+1]&codecBits != 0 }

// IsLarge reports whether Decode has failed only because it lacked Options.Large. It can then be repeated.
func IsLarge(err error) bool { return errors.Is(err, errLarge) }

var errLarge = &api.LimitError{What: "bytes of a batch after decompression", Limit: BytesMax, Value: BytesMax + 1}

// Decode checks the one record batch that a Produce request has for a partition. The result may
// share its bytes. Errors: ErrChecksum, ErrInvalid, ErrCodec, *TimestampError, *api.LimitError.
func Decode(sent fragment.KafkaBuilder, o Options) (Decoded, error) {
	h := sent.Bytes()
	if err := checkHeader(h); err != nil {
		return Decoded{}, err
	}
	d := Decoded{Producer: int64(be.Uint64(h[offProducer:])), ProducerEpoch: int16(be.Uint16(h[offProducerEpoch:])), Sequence: int32(be.Uint32(h[offSequence:]))}
	if d.Producer >= 0 && (d.ProducerEpoch < 0 || d.Sequence < 0) {
		return Decoded{}, invalid("producer %d has epoch %d and sequence %d; want 0 or more", d.Producer, d.ProducerEpoch, d.Sequence)
	}
	d.Transactional = h[offAttributes+1]&transactionalBit != 0
	if d.Transactional && (!o.InTransaction || d.Producer < 0) {
		return Decoded{}, invalid("it belongs to a transaction, but lacks a producer or a transactional id")
	}
	if !d.Transactional && o.InTransaction && d.Producer >= 0 {
		return Decoded{}, invalid("its request has a transactional id, but it is not marked as transactional")
	}
	b, found, err := sent.Finish(o.KafkaOptions)
	if err == nil && !o.AppendTime {
		err = o.Timestamps.check(b)
	}
	switch {
	case err != nil:
	case found.Keyless && o.NeedKeys:
		err = keyless(b)
	default:
		d.Batch, err = stored(b, h, found, o)
	}
	if err != nil {
		return Decoded{}, refusal(err)
	}
	return d, nil
}

// refusal turns an error of package fragment into one of Decode.
func refusal(err error) error {
	if l, ok := errors.AsType[*fragment.LimitError](err); ok {
		if limit := (api.LimitError{What: l.What, Limit: l.Limit, Value: l.Value}); limit != *errLarge {
			return &limit
		}
		return errLarge
	}
	if c, ok := errors.AsType[*fragment.CorruptError](err); ok {
		return invalid("%s", c.Reason)
	}
	return err
}

func checkHeader(b []byte) error {
	switch {
	case len(b) > offMagic && b[offMagic] != magic:
		return invalid("its format is %d; want 2, of Kafka 0.11 and later", b[offMagic])
	case len(b) < headerLen:
		return invalid("it has %d bytes, and a header has %d", len(b), headerLen)
	case int64(be.Uint32(b[offLength:])) != int64(len(b)-offLeaderEpoch):
		return invalid("its length is %d, but %d bytes follow; want exactly one batch", be.Uint32(b[offLength:]), len(b)-offLeaderEpoch)
	}
	if have, want := be.Uint32(b[offChecksum:]), crc32.Checksum(b[offAttributes:], castagnoli); have != want {
		return fmt.Errorf("%w: its checksum is %08x, want %08x", ErrChecksum, have, want)
	}
	if b[offAttributes+1]&controlBit != 0 {
		return invalid("it is a control batch, which only the coordinator of a transaction writes")
	}
	if codec := Codec(b[offAttributes+1] & codecBits); codec > Zstd {
		return fmt.Errorf("%w %d; want none, gzip, snappy, lz4 or zstd", ErrCodec, codec)
	}
	return nil
}

// keyless returns the KeylessError of a batch.
func keyless(b fragment.Batch) error {
	var numbers KeylessError
	err := Range{Batch: b, To: b.To()}.each(func(n fragment.LSN, r record) bool {
		if r.key == nil {
			numbers = append(numbers, int32(n))
		}
		return len(numbers) < blamedMax
	})
	if err != nil {
		return err
	}
	return numbers
}

// stored returns what is stored for a checked batch. sent is its record batch.
func stored(b fragment.Batch, sent []byte, found fragment.KafkaFindings, o Options) (fragment.Batch, error) {
	converted, err := o.Compression.convert(b, sent, found, o.KafkaOptions)
	switch {
	case err != nil || converted.Len() > 0:
		return converted, err
	case found.Unusual:
		return encodeAgain(b, o.KafkaOptions)
	}
	return b, nil
}

// encodeAgain returns the same records in a form that every consumer reads.
func encodeAgain(b fragment.Batch, o fragment.KafkaOptions) (fragment.Batch, error) {
	g := Range{Batch: b, To: b.To()}
	encoded, _, err := g.Append(nil, g.Codec(), math.MaxInt)
	if err != nil {
		return fragment.Batch{}, err
	}
	again := fragment.NewKafkaBuilder(len(encoded))
	copy(again.Bytes(), encoded)
	o.Large = o.Large || b.RawLen() > BytesMax/2 // right offsets may take more bytes than wrong ones
	b, _, err = again.Finish(o)
	return b, err
}
