package fetch

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The layout of a record batch. The first three fields are also those of a message from before Kafka 0.11.
const (
	offLength     = 8
	prefixLen     = 12 // the offset and the length
	offMagic      = 16
	offChecksum   = 17
	offAttributes = 21
	offLastDelta  = 23
	offBaseTime   = 27
	offMaxTime    = 35
	offProducer   = 43
	offCount      = 57
	headerLen     = 61

	magic = 2

	codecBits        = 0x07
	appendTimeBit    = 0x08
	transactionalBit = 0x10
	controlBit       = 0x20
)

// legacyBytes is the size up to which consecutive old messages count as one Batch.
const legacyBytes = 256 << 10

var be = binary.BigEndian

// Batch is a record batch of the source, or some messages in an older format. It shares the bytes of the response.
type Batch struct {
	// It covers the offsets [First, Next). Old messages do not tell First, so it is where the previous Batch ended.
	First, Next int64
	// Hidden says that a consumer with read_committed gets no record of it.
	Hidden bool
	// Cleaned says that compaction may have removed records from it.
	Cleaned bool

	bytes  []byte
	legacy bool
}

// Len is the size as it was fetched.
func (b Batch) Len() int { return len(b.bytes) }

func (b Batch) attributes() byte { return b.bytes[offAttributes+1] }
func (b Batch) count() int64     { return int64(int32(be.Uint32(b.bytes[offCount:]))) }
func (b Batch) maxTime() int64   { return int64(be.Uint64(b.bytes[offMaxTime:])) }

// splitBatches returns the batches in the answer to a read_committed fetch from an offset. It leaves out one that the broker
// has cut off. It decompresses nothing.
func splitBatches(p *kmsg.FetchResponseTopicPartition, offset int64) (all []Batch, _ error) {
	aborted := newAborted(p.AbortedTransactions)
	for rest := p.RecordBatches; len(rest) > offMagic; {
		size := prefixLen + int64(be.Uint32(rest[offLength:]))
		if size > int64(len(rest)) {
			break
		}
		b, err := parseBatch(rest[:size], offset)
		if err != nil {
			return nil, err
		}
		rest = rest[size:]
		if !b.legacy && aborted.covers(b) {
			b.Hidden = true
		}
		if b.Next <= offset {
			continue
		}
		offset = b.Next
		if last := len(all) - 1; b.legacy && last >= 0 && all[last].takes(b) {
			all[last].bytes = all[last].bytes[:all[last].Len()+b.Len()]
			all[last].Next = b.Next
			continue
		}
		all = append(all, b)
	}
	return all, nil
}

// takes reports whether b can grow by the old message that follows it in the response.
func (b Batch) takes(next Batch) bool {
	adjacent := cap(b.bytes)-b.Len() == cap(next.bytes)
	return b.legacy && adjacent && b.Len() < legacyBytes
}

// parseBatch verifies the checksum of a record batch, because the header decides what is skipped.
func parseBatch(bytes []byte, offset int64) (Batch, error) {
	base := int64(be.Uint64(bytes))
	switch {
	case len(bytes) > offMagic && bytes[offMagic] < magic:
		return Batch{First: offset, Next: base + 1, Cleaned: true, bytes: bytes, legacy: true}, nil
	case len(bytes) < headerLen || bytes[offMagic] != magic:
		return Batch{}, fmt.Errorf("the source's batch at offset %d is in no known format", base)
	}
	if err := checkSum(bytes); err != nil {
		return Batch{}, fmt.Errorf("the source's batch at offset %d is damaged: %w", base, err)
	}
	b := Batch{First: base, Next: base + int64(int32(be.Uint32(bytes[offLastDelta:]))) + 1, bytes: bytes}
	control := b.attributes()&controlBit != 0
	b.Hidden = control || b.count() == 0
	b.Cleaned = !control && b.count() < b.Next-b.First
	return b, nil
}

type abortedTransaction = kmsg.FetchResponseTopicPartitionAbortedTransaction

// aborted follows the aborted transactions through the batches of one answer.
type aborted struct {
	ahead []abortedTransaction // by first offset
	open  map[int64]bool       // by producer
}

func newAborted(listed []abortedTransaction) *aborted {
	slices.SortFunc(listed, func(a, b abortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return &aborted{ahead: listed, open: make(map[int64]bool)}
}

// covers must be called for each batch in order. An aborted transaction lasts until its producer's next marker.
func (a *aborted) covers(b Batch) bool {
	for len(a.ahead) > 0 && a.ahead[0].FirstOffset < b.Next {
		a.open[a.ahead[0].ProducerID] = true
		a.ahead = a.ahead[1:]
	}
	producer := int64(be.Uint64(b.bytes[offProducer:]))
	if b.attributes()&controlBit != 0 {
		delete(a.open, producer)
	}
	return b.attributes()&transactionalBit != 0 && a.open[producer]
}
