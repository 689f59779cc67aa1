package wpd

import (
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// The types that the client shares with the service.
type (
	// LSN is an entry's position in its log. LSNs start at 1 and increase; 0 means none.
	//
	// Its definition:
	//
	//	type LSN uint64
	LSN = fragment.LSN
	// LogID identifies a log permanently. A log that is re-created under the same name gets a new id.
	//
	// Its definition:
	//
	//	type LogID uint64
	LogID = fragment.LogID
	// Generation increases with each exclusive writer of a log.
	//
	// Its definition:
	//
	//	type Generation uint64
	//
	//	// Term is the upper 32 bits: the highest term that an exclusive writer has given, or 0.
	//	// It is math.MaxUint32 for every higher term too. LogInfo.Term has all 64 bits.
	//	func (g Generation) Term() uint32
	Generation = fragment.Generation
	// ProducerEpoch increases each time a producer is opened.
	//
	// Its definition:
	//
	//	type ProducerEpoch uint64
	ProducerEpoch = fragment.ProducerEpoch
	// Header is one key and value of an entry. Keys may repeat; order is
	// kept.
	//
	// Its definition:
	//
	//	type Header struct {
	//		Key   string
	//		Value []byte
	//	}
	Header = fragment.Header
	// LogConfig holds the settings of a log; the zero value is the default.
	//
	// Its definition:
	//
	//	type LogConfig struct {
	//		// EntryBytesMax bounds headers and data of one entry, in bytes; 0 means
	//		// 1 MiB, at most 8 MiB.
	//		EntryBytesMax uint32
	//		// Dedicated gives the log a chain of its own, so it shares no fragments and never waits for another log's. That costs
	//		// additional requests.
	//		Dedicated bool
	//		// Zone is the preferred zone of the log's writer: at most 64 bytes of [A-Za-z0-9._-], or empty for any. It is a hint.
	//		Zone string
	//		// RetentionAge is how long entries are kept, counted from their append time, in
	//		// whole microseconds. 0 means no limit.
	//		RetentionAge time.Duration
	//		// RetentionBytes is how many bytes of the newest batches are kept, as they are
	//		// stored: compressed, and with their headers. 0 means no limit.
	//		// With both limits, an entry is trimmed as soon as one of them allows it.
	//		RetentionBytes uint64
	//		// Durability says when an append is acknowledged. It can be changed under load. While too
	//		// few journals work, a log with DurabilityJournal is acknowledged from the bucket.
	//		Durability Durability
	//		// ContentType is the media type under which /v1/stream serves the log, such as application/json.
	//		// It cannot be removed: if it is empty, Configure keeps the current one and a fork gets its
	//		// source's.
	//		ContentType string
	//		// Encrypt stores the entries encrypted, with a key of the log's own. It is decided when the log is
	//		// created, and needs a key store. Configure keeps it. Even if Encrypt is
	//		// false, a log is encrypted if it is a fork of an encrypted log, or if the nodes encrypt all new
	//		// logs.
	//		Encrypt bool
	//		// Compaction keeps only the last entry of each key.
	//		Compaction Compaction
	//		// ProducerExpiry deletes a named producer once it has neither appended nor been opened for this long. A later
	//		// Writer of that name starts at sequence 1, and so may store duplicates. 0 means never. Any other value must be
	//		// at least a minute.
	//		ProducerExpiry time.Duration
	//		// TTL deletes the log once it has had no append and no reader for this long, in whole seconds. 0 means never. A change
	//		// counts as use for at least a minute, and needs feature level 9. A topic cannot have one.
	//		TTL time.Duration
	//	}
	LogConfig = api.LogConfig
	// LogInfo describes a log.
	//
	// Its definition:
	//
	//	type LogInfo struct {
	//		Name          string
	//		ID            LogID
	//		Config        LogConfig
	//		ConfigVersion uint64     // changes with each change of Config
	//		Generation    Generation // increases with each exclusive Writer that is opened
	//		Created       time.Time
	//		First         LSN      // the oldest retained LSN; never above Tail
	//		Tail          LSN      // the LSN after the last durable entry
	//		Bytes         uint64   // stored bytes of the log's slices, trimmed ones included
	//		TrimmedBytes  uint64   // of these, trimmed but not yet freed (whole slices)
	//		Extents       []Extent // which chains of objects hold the entries
	//		// Writer is the name of the node that writes the log, and Epoch is the epoch of its chain. They are empty and 0 while
	//		// the log has no writer.
	//		Writer string
	//		Epoch  fragment.Epoch
	//		Holds  []Hold // by name
	//		// Expired is when retention last trimmed the log; zero if it never has.
	//		Expired time.Time
	//		// Exclusive says that only an exclusive writer can be opened.
	//		Exclusive bool
	//		// NotUploaded is how many entries before Tail are only in journals, so the bucket's tail is that much lower. Only the
	//		// writer knows of them.
	//		NotUploaded uint64
	//		// Fallback says that the log has DurabilityJournal, and is acknowledged from the bucket for now.
	//		Fallback bool
	//		Fork     ForkInfo // zero unless the log is a fork
	//		// Partitions is how many partitions the log's topic has; 0 unless it has several.
	//		Partitions int
	//		// CleanupPolicy is the Kafka setting cleanup.policy of the log's topic; empty if it is not set.
	//		// Under "compact", Kafka's records need keys. Older values are removed only with Config.Compaction.
	//		CleanupPolicy string
	//		// LastAppend is the time of the newest entry; zero if the log has stored none of its own,
	//		// or all are trimmed and collected.
	//		LastAppend time.Time
	//		// Importing says that a restore or a mirror is still filling the log. The log may be incomplete, and refuses all
	//		// other appends. ImportSource names the source, and stays set after the import has ended.
	//		Importing    bool
	//		ImportSource string
	//		// MirrorStopped says why a mirror no longer copies the log's topic, and MirrorOverrides has the settings that do not
	//		// follow the source, as NAME=VALUE. Only partition 0 has them.
	//		MirrorStopped   string
	//		MirrorOverrides []string
	//		// Closed says that the log was closed, and accepts no more entries.
	//		Closed bool
	//		// ExpiresAt is when a log that was created over HTTP is deleted; zero means never. TTL is that of Config.
	//		ExpiresAt time.Time
	//		TTL       time.Duration
	//		// Keys are the ids of the keys needed to read the log: its own, then those of the entries that it shares as a fork. A
	//		// log that is not encrypted has none.
	//		Keys []fragment.KeyID
	//		// Cleaning is zero unless the log is compacted by key, or has a cleaned part. Bytes includes Cleaning.Bytes.
	//		Cleaning CleaningInfo
	//		// Snapshots are the log's snapshots, the newest last. Bytes does not include them.
	//		Snapshots []SnapshotInfo
	//		// Term is the highest term that an exclusive Writer has given, or 0.
	//		Term uint64
	//		// AcceptedLosses are the first 100 ranges of entries whose loss an operator has accepted. A range before
	//		// Cleaning.To may also have intact entries, and a key whose last entry was lost there has an earlier value or none.
	//		AcceptedLosses []LostRange
	//		// TailUnconfirmed says that journals may have acknowledged entries from Tail on, because the log's writer does not
	//		// answer or its takeover has not ended.
	//		TailUnconfirmed bool
	//	}
	LogInfo = api.LogInfo
	// LostRange is the LSNs [From, To) of a log; see LogInfo.AcceptedLosses.
	//
	// Its definition:
	//
	//	type LostRange struct{ From, To LSN }
	LostRange = api.LostRange
	// Hold keeps a log's entries from an LSN on; see Log.Hold.
	//
	// Its definition:
	//
	//	type Hold struct {
	//		Name string // follows the rules for a log's name
	//		From LSN    // the first LSN that is kept
	//	}
	Hold = api.Hold
	// Extent is the range of a log's LSNs that one chain of objects holds.
	//
	// Its definition:
	//
	//	type Extent struct {
	//		Chain      fragment.Epoch      // the chain's number
	//		Attachment fragment.Attachment // identifies this attachment of the log to the chain
	//		From, To   LSN
	//	}
	Extent = api.Extent
	// ProducerInfo describes a named producer.
	//
	// Its definition:
	//
	//	type ProducerInfo struct {
	//		Name    string
	//		ID      fragment.ProducerID // the number that the log has given it
	//		Epoch   ProducerEpoch
	//		Last    uint64    // the sequence of its last stored entry; sequences count entries, from 1
	//		LastLSN LSN       // of that entry
	//		Time    time.Time // append time of its last batch; zero if none
	//	}
	ProducerInfo = api.ProducerInfo
	// Codec is how the entries of a batch are compressed: [CodecNone], [CodecS2] or [CodecZstd].
	//
	// Its definition:
	//
	//	type Codec uint8
	//
	//	func (c Codec) String() string
	Codec = fragment.Codec
)

// The codecs, for Compress.
const (
	CodecNone = fragment.CodecNone
	CodecS2   = fragment.CodecS2   // fast
	CodecZstd = fragment.CodecZstd // small
)

// ParseCodec returns the codec with the given name: none, s2 or zstd.
func ParseCodec(name string) (Codec, error) { return fragment.ParseCodec(name) }

// Entry is one entry of a log.
//
// To append one, set Headers and Data; LSN and Time are ignored. The caller may reuse its memory
// once the call has returned.
//
// In an entry that was read, Data and the values of Headers may be kept. Modifying them affects neither
// the log nor other readers. The entry that Log.Get returns, and the first entries of any read (1,000, or
// fewer if they reach 1 MiB), have their own memory. Later entries share the memory of their batch, so
// keeping one pins the whole batch, usually up to 1 MiB. When an embedded node replays more than fits in
// its cache, an entry of a large batch pins up to 8 MiB. To keep a few entries of a long read, copy them
// with bytes.Clone.
type Entry struct {
	LSN     LSN
	Time    time.Time // when it was appended, by the service's clock, in microseconds; never decreases within a log
	Headers []Header  // at most 16 KiB, as encoded
	Data    []byte    // arbitrary bytes, possibly empty; together with Headers at most LogConfig.EntryBytesMax
}

// Ack acknowledges an append: its entries have the LSNs [From, To) and were appended at Time.
type Ack struct {
	From, To LSN
	Time     time.Time
	// Durability is where the entries were durable when they were acknowledged. A log with
	// DurabilityJournal reports DurabilityBucket while it is falling back to the bucket.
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

type (
	// Compaction is the part of a LogConfig that makes a log keep only the last entry of each key. Durations
	// count from the append time, in whole microseconds.
	//
	// Its definition:
	//
	//	type Compaction struct {
	//		// Enabled lets the cleaner remove each entry that is followed by one with the same key. The other
	//		// entries keep their LSNs and times. Entries without a key stay. Retention limits apply as well.
	//		Enabled bool
	//		// TombstoneAge is how long a tombstone stays after the cleaning that first passed it. A reader that
	//		// takes longer than that to read the log may miss a deletion. 0 means 24 hours. Kafka:
	//		// delete.retention.ms.
	//		TombstoneAge time.Duration
	//		// MinLag is the minimum time that an entry stays uncleaned. Kafka: min.compaction.lag.ms.
	//		MinLag time.Duration
	//		// MaxLag makes cleaning due once an uncleaned entry is that old, regardless of DirtyRatio. It is
	//		// at least MinLag; 0 means no limit. Kafka: max.compaction.lag.ms.
	//		MaxLag time.Duration
	//		// DirtyRatio makes cleaning due once that share of the log's bytes is uncleaned. It is at most 1,
	//		// and 0 means 0.5. Kafka: min.cleanable.dirty.ratio.
	//		DirtyRatio float64
	//	}
	Compaction = api.Compaction
	// CleaningInfo is the part of a LogInfo that reports the progress of compaction by key.
	//
	// Its definition:
	//
	//	type CleaningInfo struct {
	//		// To is the end of the cleaned part, which begins at LogInfo.First; 0 if there is none.
	//		To LSN
	//		// Entries and Bytes are what the last cleaning kept, and Time is when it ended.
	//		Entries, Bytes uint64
	//		Time           time.Time
	//		// UncleanedBytes is the approximate stored size of the entries from To on.
	//		UncleanedBytes uint64
	//		// DroppedTombstone is the highest LSN of a tombstone that was removed for its age; 0 if none was.
	//		// A reader that resumes at or below it may miss a deletion.
	//		DroppedTombstone LSN
	//	}
	//
	//	// UncleanedShare returns the uncleaned part of the log's bytes, from 0 to 1.
	//	func (c CleaningInfo) UncleanedShare() float64
	CleaningInfo = api.CleaningInfo
)

// Keyed returns an entry with a key. In a compacted log it replaces the earlier entries of that key.
// A key can be any bytes, and may be empty. The key is stored as the header "kafka.key", so it
// counts towards the limit of the headers, and Kafka consumers get it as the record's key.
func Keyed(key, data []byte, headers ...Header) Entry {
	return Entry{Headers: slices.Concat([]Header{fragment.KeyHeader(key)}, headers), Data: data}
}

// Tombstone returns an entry that deletes a key. Kafka consumers get a null value. Its last header
// marks it, so pass any further headers here, and do not append any to the result.
func Tombstone(key []byte, headers ...Header) Entry {
	return Entry{Headers: slices.Concat([]Header{fragment.KeyHeader(key)}, headers, []Header{fragment.TombstoneHeader()})}
}

// Key returns the entry's key, and whether it has one.
func (e Entry) Key() ([]byte, bool) { return fragment.Entry{Headers: e.Headers}.Key() }

// IsTombstone reports whether the entry deletes its key. Empty data alone does not.
func (e Entry) IsTombstone() bool {
	return fragment.Entry{Headers: e.Headers, Data: e.Data}.Tombstone()
}
