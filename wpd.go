package wpd

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// The types that the client shares with the service.
type (
	// LSN is an entry's position in its log: dense from 1, 0 means none.
	LSN = fragment.LSN
	// LogID identifies a log for ever; a recreated name is another log.
	LogID = fragment.LogID
	// Generation counts the exclusive writers of a log.
	Generation = fragment.Generation
	// ProducerEpoch rises each time a producer is opened.
	ProducerEpoch = fragment.ProducerEpoch
	// Header is one key and value of an entry. Keys may repeat; order is
	// kept.
	Header = fragment.Header
	// LogConfig is what can be set per log; the zero value is the default.
	LogConfig = api.LogConfig
	// LogInfo describes a log.
	LogInfo = api.LogInfo
	// Hold keeps a log's entries from an LSN on; see Log.Hold.
	Hold = api.Hold
	// Extent is the range of a log's LSNs that one chain of objects holds.
	Extent = api.Extent
	// ProducerInfo describes a named producer.
	ProducerInfo = api.ProducerInfo
	// Codec is how the entries of a batch are compressed: [CodecNone], [CodecS2] or [CodecZstd].
	Codec = fragment.Codec
)

// The codecs, for Compress.
const (
	CodecNone = fragment.CodecNone
	CodecS2   = fragment.CodecS2   // fast
	CodecZstd = fragment.CodecZstd // small
)

// ParseCodec returns the codec of a name: none, s2 or zstd.
func ParseCodec(name string) (Codec, error) { return fragment.ParseCodec(name) }

// Entry is one entry of a log.
//
// To append one, set Headers and Data; LSN and Time are ignored. The caller may reuse its memory
// once the call has returned. In an entry that was read, Data and the values of Headers share
// memory with other entries. They may be kept. A change to them reaches neither the log nor
// another reader.
type Entry struct {
	LSN     LSN
	Time    time.Time // when it was appended, by the service's clock, in microseconds; never decreases within a log
	Headers []Header  // at most 16 KiB, as encoded
	Data    []byte    // any bytes, also none; with Headers at most LogConfig.EntryBytesMax
}

// Ack says where entries are: at the LSNs [From, To), appended at Time.
type Ack struct {
	From, To LSN
	Time     time.Time
	// Durability is what the acknowledgement rests on. It is DurabilityBucket also for a
	// journal log while that falls back to the bucket.
	Durability Durability
}

func timeOf(t fragment.Micros) time.Time { return time.UnixMicro(int64(t)).UTC() }

// microsOf rounds up, so that comparing an entry's time with the result is the same as comparing
// it with t.
func microsOf(t time.Time) fragment.Micros {
	m := t.UnixMicro()
	if t.After(time.UnixMicro(m)) {
		m++
	}
	return fragment.Micros(m)
}
