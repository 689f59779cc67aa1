package api

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// LogConfig is what can be set per log.
type LogConfig struct {
	// EntryBytesMax bounds headers and data of one entry, in bytes; 0 means
	// 1 MiB, at most 8 MiB.
	EntryBytesMax uint32
	// Dedicated gives the log a chain of its own, so it shares no fragments and never waits for another log's. That costs
	// additional requests.
	Dedicated bool
	// Zone is the preferred zone of the log's writer: at most 64 bytes of [A-Za-z0-9._-], or empty for any. It is a hint.
	Zone string
	// RetentionAge is how long entries are kept, counted from their append time, in
	// whole microseconds. 0 means no limit.
	RetentionAge time.Duration
	// RetentionBytes is how many bytes of the newest batches are kept, as they are
	// stored: compressed, and with their headers. 0 means no limit.
	// With both limits, an entry is trimmed as soon as one of them allows it.
	RetentionBytes uint64
	// Durability says when an append is acknowledged. It can be changed under load. While too
	// few journals work, a log with DurabilityJournal is acknowledged from the bucket.
	Durability Durability
	// ContentType is the media type under which /v1/stream serves the log, such as application/json.
	// It cannot be removed: if it is empty, Configure keeps the current one and a fork gets its
	// source's.
	ContentType string
	// Encrypt stores the entries encrypted, with a key of the log's own. It is decided when the log is
	// created, and needs a key store. Configure keeps it. Even if Encrypt is
	// false, a log is encrypted if it is a fork of an encrypted log, or if the nodes encrypt all new
	// logs.
	Encrypt bool
	// Compaction keeps only the last entry of each key.
	Compaction Compaction
	// ProducerExpiry deletes a named producer once it has neither appended nor been opened for this long. A later
	// Writer of that name starts at sequence 1, and so may store duplicates. 0 means never. Any other value must be
	// at least a minute.
	ProducerExpiry time.Duration
	// TTL deletes the log once it has had no append and no reader for this long, in whole seconds. 0 means never. A change
	// counts as use for at least a minute, and needs feature level 9. A topic cannot have one.
	TTL time.Duration
}

// Detail says how much of a LogInfo a call needs.
type Detail int

const (
	// WithSizes reads every index that holds a part of the log.
	WithSizes Detail = iota
	// WithoutSizes may leave out Bytes, TrimmedBytes, LastAppend, Fork.SharedBytes and Cleaning.UncleanedBytes. It reads
	// at most the index that says where the log ends.
	WithoutSizes
)

// LogInfo describes a log.
type LogInfo struct {
	Name          string
	ID            fragment.LogID
	Config        LogConfig
	ConfigVersion uint64              // changes with each change of Config
	Generation    fragment.Generation // increases with each exclusive Writer that is opened
	Created       time.Time
	First         fragment.LSN // the oldest retained LSN; never above Tail
	Tail          fragment.LSN // the LSN after the last durable entry
	Bytes         uint64       // stored bytes of the log's slices, trimmed ones included
	TrimmedBytes  uint64       // of these, trimmed but not yet freed (whole slices)
	Extents       []Extent     // which chains of objects hold the entries
	// Writer is the name of the node that writes the log, and Epoch is the epoch of its chain. They are empty and 0 while
	// the log has no writer.
	Writer string
	Epoch  fragment.Epoch
	Holds  []Hold // by name
	// Expired is when retention last trimmed the log; zero if it never has.
	Expired time.Time
	// Exclusive says that only an exclusive writer can be opened.
	Exclusive bool
	// NotUploaded is how many entries before Tail are only in journals, so the bucket's tail is that much lower. Only the
	// writer knows of them.
	NotUploaded uint64
	// Fallback says that the log has DurabilityJournal, and is acknowledged from the bucket for now.
	Fallback bool
	Fork     ForkInfo // zero unless the log is a fork
	// Partitions is how many partitions the log's topic has; 0 unless it has several.
	Partitions int
	// CleanupPolicy is the Kafka setting cleanup.policy of the log's topic; empty if it is not set.
	// Under "compact", Kafka's records need keys. Older values are removed only with Config.Compaction.
	CleanupPolicy string
	// LastAppend is the time of the newest entry; zero if the log has stored none of its own,
	// or all are trimmed and collected.
	LastAppend time.Time
	// Importing says that a restore or a mirror is still filling the log. The log may be incomplete, and refuses all
	// other appends. ImportSource names the source, and stays set after the import has ended.
	Importing    bool
	ImportSource string
	// MirrorStopped says why a mirror no longer copies the log's topic, and MirrorOverrides has the settings that do not
	// follow the source, as NAME=VALUE. Only partition 0 has them.
	MirrorStopped   string
	MirrorOverrides []string
	// Closed says that the log was closed, and accepts no more entries.
	Closed bool
	// ExpiresAt is when a log that was created over HTTP is deleted; zero means never. TTL is that of Config.
	ExpiresAt time.Time
	TTL       time.Duration
	// Keys are the ids of the keys needed to read the log: its own, then those of the entries that it shares as a fork. A
	// log that is not encrypted has none.
	Keys []fragment.KeyID
	// Cleaning is zero unless the log is compacted by key, or has a cleaned part. Bytes includes Cleaning.Bytes.
	Cleaning CleaningInfo
	// Snapshots are the log's snapshots, the newest last. Bytes does not include them.
	Snapshots []SnapshotInfo
	// Term is the highest term that an exclusive Writer has given, or 0.
	Term uint64
	// AcceptedLosses are the first 100 ranges of entries whose loss an operator has accepted. A range before
	// Cleaning.To may also have intact entries, and a key whose last entry was lost there has an earlier value or none.
	AcceptedLosses []LostRange
	// TailUnconfirmed says that journals may have acknowledged entries from Tail on, because the log's writer does not
	// answer or its takeover has not ended.
	TailUnconfirmed bool
}

// LostRange is the LSNs [From, To) of a log.
type LostRange struct{ From, To fragment.LSN }

// Extent is the range [From, To) of a log's LSNs that one chain holds.
type Extent struct {
	Chain      fragment.Epoch      // the chain's number
	Attachment fragment.Attachment // identifies this attachment of the log to the chain
	From, To   fragment.LSN
}

// Ack says where a batch is: LSNs [From, To), appended at Time.
type Ack struct {
	From, To   fragment.LSN
	Time       fragment.Micros
	Durability Durability // where the batch was stored when it was acknowledged
	// Incarnation is that of the cluster, for Level. It may be 0 within one process, whose
	// clients do not outlive a recovery.
	Incarnation uint64
}

// OpenRequest opens a producer. With a Name, the producer is permanent and can be reopened by that name. Without one, a
// zero ID creates an anonymous producer, and any other ID raises that producer's epoch.
type OpenRequest struct {
	Log  fragment.LogID
	Name string // at most 255 bytes
	ID   fragment.ProducerID
	// Epoch is the producer's new epoch; 0 means the current one plus one. An epoch that is not above the current one gets
	// a *FencedError.
	Epoch fragment.ProducerEpoch
	// Exclusive commits a new generation of the log. That fences all earlier writers: batches with another generation, or
	// none, are refused.
	Exclusive bool
	// Generation lets an exclusive writer replace a producer that the log has forgotten. It opens a new anonymous producer
	// if the log is still at this generation, and leaves the generation unchanged. 0 means none.
	Generation fragment.Generation
	// Reuse lets a new anonymous producer continue one that was closed. The caller
	// numbers its entries from Opened.Last + 1, as with a named one.
	Reuse bool
	// Term, unless 0, implies Exclusive. An exclusive open with a lower term than the log's is a *FencedError, and fences
	// no writer.
	Term uint64
}

// Opened says how far the producer got. All the state that it reports is durable.
type Opened struct {
	ID            fragment.ProducerID
	Epoch         fragment.ProducerEpoch
	Last          uint64 // last stored sequence; sequences count entries, from 1
	LastLSN       fragment.LSN
	Generation    fragment.Generation // which batches must carry: the one that Exclusive committed, or that of a released log
	Tail          fragment.LSN
	EntryBytesMax uint32
	Closable      bool // the request had Reuse, and the service takes CloseProducer for this producer

	// Codec is for the batches of a producer that has chosen none. It follows from the compression.type of the log's topic.
	Codec fragment.Codec
	// Term is the term of Generation, with all its bits.
	Term uint64
	// DeepPipeline says that the log takes batches with fragment.BatchMeta.DeepPipeline. A node of an
	// earlier release may leave it false.
	DeepPipeline bool
}

// ProducerInfo describes a named producer.
type ProducerInfo struct {
	Name    string
	ID      fragment.ProducerID // the number that the log has given it
	Epoch   fragment.ProducerEpoch
	Last    uint64       // the sequence of its last stored entry; sequences count entries, from 1
	LastLSN fragment.LSN // of that entry
	Time    time.Time    // append time of its last batch; zero if none
}

// AppendRequest is one batch for one log.
type AppendRequest struct {
	Log   fragment.LogID
	Batch fragment.Batch
	// IfTail, if not 0, refuses the batch with a *TailError unless its first
	// entry gets that LSN.
	IfTail fragment.LSN
	// ReadyBytes is roughly how many bytes of batches the client has ready to append, including this one; 0 means unknown.
	// It is a hint: the node keeps a fragment open for data that is about to arrive.
	ReadyBytes int
	// Journal says that the log is on a journal chain. A client that forwards the batch then keeps it apart from
	// those that wait for the bucket, even if it has seen no acknowledgement of that log.
	Journal bool
}
