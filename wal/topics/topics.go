// Package topics is the interface through which the Kafka front end reaches topics, their
// partitions and their leaders. Each partition is a log, and is read through logservice.Router.
// The package does not depend on the engine.
package topics

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

// PartitionsMax is the most partitions that a topic can have.
const PartitionsMax = 1024

// Service is the cluster's topics, as one node serves them. It checks no permissions. Safe for
// concurrent use. Any call may fail with api.ErrUnavailable or api.ErrClosed, and any change with
// api.ErrUncertain.
type Service interface {
	Admin

	// Ready returns api.ErrUnavailable while Kafka clients cannot be served yet. It waits a short time for the
	// registration of this node's listeners.
	Ready() error
	// Find returns a topic as this node knows it, cheaply enough for every request. It asks
	// the cluster's leader only before it reports api.ErrNotFound. Further errors: ErrName.
	Find(ctx context.Context, name string) (*Topic, error)
	// FindID is Find for a topic's id.
	FindID(ctx context.Context, id ID) (*Topic, error)
	// Layout returns the brokers, and the leader of each of the given logs, which may be
	// internal ones. It neither waits nor commits anything.
	Layout(logs []fragment.LogID) Layout
	// Producers returns the idempotent producers that a partition remembers, which must not be
	// changed. Errors: api.ErrMoved (another node writes the log), api.ErrNotFound.
	Producers(ctx context.Context, log fragment.LogID) ([]*fragment.KafkaProducer, error)

	// Append stores a Kafka batch completely or not at all, on this node: it forwards nothing.
	// It attaches a log that has no writer. Batches of one log are decided in the order of the
	// calls. Append waits only for buffer space, and ctx bounds that and the time that the batch is queued.
	//
	// done is called exactly once, perhaps before Append returns, and must not block. A repeated
	// batch gets its original LSNs. After api.ErrUncertain the batch may be stored. After any
	// other error, this call has stored nothing:
	//
	//	api.ErrMoved        another node is the leader
	//	api.ErrUnavailable  try again; also ErrUnknownProducer and *api.BusyError
	//	api.ErrClosed       this node is stopping
	//	api.ErrNotFound     the topic was deleted
	//	*api.SequenceError  the batch does not continue the producer's sequence
	//	*api.FencedError    What is "producer epoch", or "generation" if the log has an exclusive writer
	//	*api.LimitError     the batch is too large
	//	api.ErrInvalid      the batch is malformed, or the log was closed
	Append(ctx context.Context, b Batch, done func(api.Ack, error))
	// Watch returns a new Watcher, which the caller must close.
	Watch() Watcher
}

// Listing selects the topics whose Log has a prefix and sorts after a name.
type Listing struct {
	Prefix, After string
	// Confirmed makes the call fail if no leader confirms the list. Otherwise it is as fresh as Describe.
	Confirmed bool
}

// Admin lists and changes topics. Names are those of Kafka; see LogName. Changes are visible
// at this node when they return.
type Admin interface {
	DefaultsAdmin

	// Create makes a topic. Its partitions count against the quota of the token in ctx.
	// Errors: api.ErrExists, ErrName, ErrPartitions, api.ErrInvalid, *api.LimitError.
	Create(ctx context.Context, name string, partitions int, c Config, checkOnly bool) (*Topic, error)
	// Grow raises the number of partitions. Errors: api.ErrNotFound, ErrPartitions (also if
	// there are that many already), api.ErrInvalid, *api.LimitError.
	Grow(ctx context.Context, name string, partitions int, checkOnly bool) (*Topic, error)
	// Configure calls change with a copy of the current configuration, and gives the result
	// to all partitions. Errors: that of change, api.ErrNotFound, api.ErrInvalid, *api.LimitError,
	// and *api.StaleError if another change came in between.
	Configure(ctx context.Context, name string, change func(*Config) error, checkOnly bool) (*Topic, error)
	// Delete removes all partitions at once. Errors: api.ErrNotFound, *api.HeldError.
	Delete(ctx context.Context, name string) error
	// Erase is Delete, and destroys the topic's key too. Errors: those of logservice.Catalog.Erase.
	Erase(ctx context.Context, t *Topic) error
	// Describe is Find, but sees all changes before the call if a leader answers soon.
	Describe(ctx context.Context, name string) (*Topic, error)
	// Walk calls yield for the topics in the order of their Log, until it returns false. Its cost follows the result,
	// which matters because every log is a topic. A topic that is created or deleted meanwhile may or may not appear.
	Walk(ctx context.Context, l Listing, yield func(*Topic) bool) error
}

// ID identifies one life of a topic, which goes on if a deletion is undone under the same name. It is never zero.
type ID [16]byte

// Topic describes a topic. It is shared, and must not be changed.
type Topic struct {
	Name string // as Kafka clients know it
	// Log is Name as a log's name. A permission on it covers all partitions.
	Log        string
	ID         ID
	Partitions []Partition // by number
	Config     Config
	Version    uint64 // counts the changes of Config and Partitions
	Created    time.Time
	// Origin is the topic or the single log that it was forked from; zero unless it is a fork.
	Origin        fragment.Ancestor
	OriginDeleted bool
	// Importing and ImportSource are those of api.LogInfo.
	Importing    bool
	ImportSource string
	Mirror       *importing.MirrorState // nil unless a mirror has stored it
}

// Partition is the log of one partition. The offset of a record is its LSN - 1.
type Partition struct {
	Log  fragment.LogID
	Name string
}

// Config is what all partitions of a topic share.
type Config struct {
	api.LogConfig
	// Settings are the Kafka settings whose values no field tells, by their Kafka names. They are
	// stored in at most SettingsBytesMax bytes of printable ASCII.
	Settings map[string]string

	cleansByPolicy bool // Store has just turned cleaning on
}

// SettingsBytesMax bounds Config.Settings, as they are stored.
const SettingsBytesMax = 1 << 10

// The keys of Config.Settings that have an effect.
const (
	CleanupPolicy = "cleanup.policy"         // delete, compact, or both with a comma
	TimestampType = "message.timestamp.type" // CreateTime or LogAppendTime
	MessageBytes  = "max.message.bytes"      // see Config.MessageBytesMax
	MinInSync     = "min.insync.replicas"
)

// NoBroker is the leader of a log that no broker can serve now.
const NoBroker int32 = -1

// Broker is a live node with a Kafka listener.
type Broker struct {
	ID   int32  // from 1; a node's name keeps it
	Addr string // advertised, as host:port; empty if it has only named listeners
	Zone string
	Node string // its name
	// Listeners are the advertised addresses of its named listeners; see AddrAt.
	Listeners string
}

// Layout says where clients must send their requests.
type Layout struct {
	Cluster string   // its UUID
	Self    int32    // this node, or NoBroker
	Brokers []Broker // by ID
	// Leaders has a member of Brokers, or NoBroker, for each log that was asked for. It is the
	// log's writer. For a log without one, all nodes name the same broker.
	Leaders []int32
	// Down are the brokers that have stopped or died, and were not removed. They have no addresses.
	Down []Broker
	// Unreachable is set by At.
	Unreachable []Broker
	// Journals is how many nodes keep the records of a log with journal durability, if enough run.
	Journals int
	// Lacking has, for the logs with journal durability, the nodes that are down or removed and would keep
	// one of their journals. NoBroker stands for a node that has never been a broker, or does not exist.
	Lacking map[fragment.LogID][]int32
}

// Bounds are the LSNs [First, Tail) that a log has. Tail counts acknowledged entries.
type Bounds struct {
	First, Tail fragment.LSN
	Unstable    fragment.LSN // how many of the last LSNs lie in or behind an open transaction
	Followed    bool         // another node writes the log, and Tail counts the entries in the bucket
}

// Watcher waits for many logs at once. It is meant to last as long as a connection. Bounds may be
// called concurrently.
type Watcher interface {
	// Bounds returns a log's bounds as this node knows them, and arranges for a signal on
	// Changed when the answer may differ. While nothing changes, it costs a map lookup.
	//
	// The answer may be old. It never proves an offset out of range: only the *api.TrimmedError
	// and *api.BeyondTailError of a read do. Errors: api.ErrMoved (another node writes the log),
	// api.ErrNotFound, api.ErrUnavailable, api.ErrClosed.
	Bounds(ctx context.Context, log fragment.LogID) (Bounds, error)
	// Follow is Bounds, also for a log that another node writes.
	Follow(ctx context.Context, log fragment.LogID) (Bounds, error)
	// Changed keeps one signal until it is received, so none is lost between Bounds and the
	// wait. A signal may be spurious.
	Changed() <-chan struct{}
	Close()
}
