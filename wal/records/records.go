// Package records admits the record batches of Kafka producers, and encodes entries as records
// where a consumer cannot get a stored batch as it is. One record is one entry: its value is the
// entry's data, and what an entry has no field for goes into headers.
package records

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/wpd-io/wpd/fragment"
)

// The headers that hold a record's other fields. A record's own header whose key begins with
// reserved gets that prefix a second time.
const (
	reserved   = "kafka."
	keyHeader  = "kafka.key"
	timeHeader = "kafka.time" // milliseconds since 1970, in decimal
	nullHeader = "kafka.null" // what is null, with commas: nullValue, then the numbers of the record's headers
	nullValue  = "value"
)

// The layout of a record batch's header, in format version 2.
const (
	offLength        = 8
	offLeaderEpoch   = 12
	offMagic         = 16
	offChecksum      = 17
	offAttributes    = 21
	offLastDelta     = 23
	offBaseTime      = 27
	offMaxTime       = 35
	offProducer      = 43
	offProducerEpoch = 51
	offSequence      = 53
	offCount         = 57
	headerLen        = 61

	magic = 2

	codecBits        = 0x07
	appendTimeBit    = 0x08
	transactionalBit = 0x10
	controlBit       = 0x20
)

// BytesMax bounds a batch's records after decompression, without Options.Large.
const BytesMax = fragment.EntryBytesMax

// The kinds of errors of Decode, besides *api.LimitError.
var (
	ErrChecksum = errors.New("the batch was damaged on its way")
	ErrInvalid  = errors.New("invalid record batch")
	ErrCodec    = errors.New("unknown compression")
)

var (
	be         = binary.BigEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)
